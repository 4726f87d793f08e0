-- Called by schema::set_source. Replaces the source $4 by $1, and audits who did it ($2), why ($3), and whether this is a copy ($5).
-- Locks the row of outbox_identity.
-- Zero rows: the source would change while a dispatcher is running; nothing is written.
--
-- An upgrade asks for this before it changes anything, so it also runs on the schemas of earlier releases. The
-- leases in a database that has moved are those of its original.
WITH stored AS (
    INSERT INTO outbox_identity (source)
    SELECT $1::text
    WHERE $1::text = $4::text
       OR EXISTS (SELECT FROM outbox_identity AS i WHERE i.location <> outbox_location())
       OR NOT EXISTS (SELECT FROM outbox_destination AS d
                      WHERE d.kind = 'dispatcher' AND d.routes_until > now())
    ON CONFLICT (one) DO UPDATE SET source = excluded.source, location = excluded.location
    RETURNING source
)
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
SELECT $2::text, 'source', 'outbox', 'outbox', $3::text, jsonb_build_object('source', $4::text),
       jsonb_strip_nulls(jsonb_build_object('source', s.source, 'is_copy', nullif($5::boolean, false)))
FROM stored AS s
