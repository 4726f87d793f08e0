-- Called by operator::recover. Makes message ids jump ahead of all that were ever used, and keeps a record of who asked for it ($1) and why ($2).
-- Locks nothing for longer than the jump takes; see the function outbox_recover.
-- Never zero rows: always one, the next id.
WITH recovered AS MATERIALIZED (
    SELECT outbox_recover() AS next_id
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT $1::text, 'recover', 'outbox', 'outbox', $2::text,
           jsonb_build_object('last_id', (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1)),
           jsonb_build_object('next_id', r.next_id)
    FROM recovered AS r
)
SELECT r.next_id AS "next_id!"
FROM recovered AS r
