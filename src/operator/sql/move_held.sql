-- Called by operator::is_held_by_move. Whether a move holds one of the aggregates $1.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (SELECT FROM outbox_hold AS h
               WHERE h.kind = 'aggregate' AND h.name = ANY ($1::text[])
                 AND coalesce(h.moving_from, h.moved_to) IS NOT NULL) AS "is_held!"
