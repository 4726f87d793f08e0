-- Called by operator::release_move_holds and place_move_holds. Releases those of $1 that are moving from $4, or else moved away, and audits it.
-- Locks these holds, and waits for a park.sql that parks under one.
-- Zero rows: there is no such hold, or messages wait under it and $5 does not allow that.
WITH released AS (
    DELETE FROM outbox_hold AS h
    WHERE h.kind = 'aggregate'
      AND h.name = ANY ($1::text[])
      AND CASE WHEN $4::text IS NULL THEN h.moved_to IS NOT NULL ELSE h.moving_from = $4::text END
      AND ($5::boolean OR (SELECT o.id
                           FROM outbox AS o
                           WHERE (o.aggregate_id, o.id) > (h.name, 0::bigint)
                             AND (o.aggregate_id, o.id) <= (h.name, 9223372036854775807::bigint)
                             AND o.status IN ('pending', 'processing', 'dead')
                           ORDER BY o.aggregate_id, o.id
                           LIMIT 1) IS NULL)
    RETURNING h.name, h.reason, h.held_by, h.held_at, h.moved_to
)
INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
SELECT $2::text, 'unhold', 'aggregate', r.name, r.name, $3::text,
       jsonb_build_object('held', true, 'held_by', r.held_by, 'held_at', r.held_at, 'reason', r.reason),
       jsonb_strip_nulls(jsonb_build_object(
           'held', false, 'moved_to', r.moved_to, 'arrived_from', CASE WHEN $5::boolean THEN $4::text END))
FROM released AS r
