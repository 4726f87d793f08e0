-- Called by schema::set_source. Stores the source $1, and audits who did it ($2) and why ($3).
-- Locks the row of outbox_identity.
-- Zero rows: the source would change while a dispatcher is running; nothing is written.
WITH previous AS MATERIALIZED (
    SELECT coalesce((SELECT i.source FROM outbox_identity AS i FOR UPDATE), outbox_audited_source()) AS source
), stored AS (
    INSERT INTO outbox_identity (source)
    SELECT $1::text
    FROM previous AS p
    WHERE p.source = $1::text
       OR NOT EXISTS (SELECT FROM outbox_destination AS d
                      WHERE d.kind = 'dispatcher' AND d.routes_until > now())
    ON CONFLICT (one) DO UPDATE SET source = excluded.source, location = excluded.location
    RETURNING source
)
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
SELECT $2::text, 'source', 'outbox', 'outbox', $3::text,
       jsonb_build_object('source', p.source), jsonb_build_object('source', s.source)
FROM previous AS p
CROSS JOIN stored AS s
