-- Called by restore::exclusions. Audits that operator $3 excludes $2 messages of the aggregates $5 from the inbox $1.
-- Locks nothing.
-- Never zero rows: it is written.
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
VALUES ($3::text, 'resend', 'queue', $1::text, $4::text, '{}',
        jsonb_build_object('purpose', 'restore', 'selected', 0, 'excluded', $2::bigint,
                           'aggregates', ARRAY(SELECT DISTINCT unnest($5::text[]) ORDER BY 1 LIMIT 1000)))
