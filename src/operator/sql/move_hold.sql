-- Called by operator::place_move_holds. Holds the aggregates $1 as moving from $4 or moved to $5, and audits it.
-- Locks the new holds.
-- Zero rows: each is held already, or has a message that is unfinished or that an inbox is owed.
WITH held AS (
    INSERT INTO outbox_hold (kind, name, held_by, reason, moving_from, moved_to)
    SELECT 'aggregate', a.name, $2::text, $3::text, $4::text, $5::text
    FROM unnest($1::text[]) AS a (name)
    WHERE (SELECT o.id
           FROM outbox AS o
           WHERE (o.aggregate_id, o.id) > (a.name, 0::bigint)
             AND (o.aggregate_id, o.id) <= (a.name, 9223372036854775807::bigint)
             AND o.status IN ('pending', 'processing', 'dead')
           ORDER BY o.aggregate_id, o.id
           LIMIT 1) IS NULL
      AND NOT ($5 IS NOT NULL AND outbox_aggregate_is_owed(a.name))
    ON CONFLICT (kind, name) DO NOTHING
    RETURNING name, held_by, reason
)
INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
SELECT h.held_by, 'hold', 'aggregate', h.name, h.name, h.reason, '{"held": false}',
       jsonb_strip_nulls(jsonb_build_object('held', true, 'moved_to', $5::text))
FROM held AS h
