-- Called by operator::raise_ids. Makes new ids exceed $1, and audits a jump with the operator $2 and the reason $3.
-- Locks nothing for longer than a jump takes; see the function outbox_advance_ids.
-- Never zero rows: always one, the last id that was issued.
WITH ids AS MATERIALIZED (
    SELECT r.last_id, r.is_raised FROM outbox_raise_ids($1::bigint) AS r
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT $2::text, 'recover', 'outbox', 'outbox', $3::text,
           jsonb_build_object('last_id', (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1)),
           jsonb_build_object('next_id', i.last_id + 1)
    FROM ids AS i
    WHERE i.is_raised
)
SELECT i.last_id AS "last_id!"
FROM ids AS i
