-- Called by restore::catch_up. Audits that operator $3 backfills $2 messages of the aggregates $6 into the inbox $1, whose watermark is $5.
-- Locks nothing.
-- Never zero rows: it is written.
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
VALUES ($3::text, 'resend', 'queue', $1::text, $4::text,
        jsonb_strip_nulls(jsonb_build_object('complete_until', $5::timestamptz)),
        jsonb_build_object('purpose', 'restore', 'selected', $2::bigint, 'aggregates', ($6::text[])[:1000]))
