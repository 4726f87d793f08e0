-- Called by reconcile::holds. Those of the messages ($2, $3, $4) that a hold keeps from the inbox $1.
-- Locks nothing.
-- Zero rows: none of them is held.
--
-- As in consumers/sql/next.sql, the hold that a move leaves on the old shard only stops new messages.
SELECT m.id AS "id!"
FROM unnest($2::bigint[], $3::text[], $4::text[]) AS m (id, aggregate_id, aggregate_type)
WHERE (SELECT outbox_inbox_is_held($1::text))
   OR EXISTS (SELECT FROM (VALUES ('aggregate', m.aggregate_id), ('aggregate_type', m.aggregate_type))
                  AS its (kind, name)
              CROSS JOIN LATERAL (
                  SELECT FROM outbox_hold AS h
                  WHERE h.kind = its.kind AND h.name = its.name COLLATE "C" AND h.moved_to IS NULL
                  LIMIT 1) AS hold)
