-- Called by consumers::debts. The first $3 debts of consumer $1 after the position ($2, $5). With $4, holds apply.
-- Locks nothing.
-- Zero rows: it has no debt after that position.
--
-- The head rule holds here too: a debt is due only if its aggregate has no unfinished message up to its
-- own, whether that is owed or not. The hold that a move leaves on the old shard only stops new messages.
--
-- With $6, a debt is not due either while it lies in a history that is not listed yet. That history waits for
-- the route of its type, whereas the payer may have the inbox on the route of another.
WITH debt AS MATERIALIZED (
    SELECT d.aggregate_id, d.message_id, d.source, d.moved_to
    FROM outbox_debt AS d
    WHERE (d.consumer_id, d.aggregate_id, d.message_id) > ($1::integer, $2::text, $5::bigint)
      AND d.consumer_id = $1
    ORDER BY d.consumer_id, d.aggregate_id, d.message_id
    LIMIT $3::bigint
), aggregate AS MATERIALIZED (
    SELECT a.aggregate_id,
           (SELECT o.id
            FROM outbox AS o
            WHERE (o.aggregate_id, o.id) >= (a.aggregate_id, 0::bigint)
              AND (o.aggregate_id, o.id) <= (a.aggregate_id, a.last_id)
              AND o.status IN ('pending', 'processing', 'dead')
            ORDER BY o.aggregate_id, o.id
            LIMIT 1) AS unfinished_id
    FROM (SELECT d.aggregate_id, max(d.message_id) AS last_id FROM debt AS d GROUP BY d.aggregate_id) AS a
)
SELECT d.aggregate_id AS "aggregate_id!", d.message_id AS "id!", d.source, d.moved_to,
       coalesce(m.size_bytes, 0) AS "size_bytes!",
       coalesce(d.message_id < a.unfinished_id, true)
           AND NOT ($4::boolean AND EXISTS (SELECT FROM outbox_hold) AND EXISTS (
               SELECT FROM (VALUES ('aggregate', d.aggregate_id), ('aggregate_type', m.aggregate_type))
                   AS its (kind, name)
               CROSS JOIN LATERAL (
                   SELECT FROM outbox_hold AS h
                   WHERE h.kind = its.kind AND h.name = its.name COLLATE "C" AND h.moved_to IS NULL
                   LIMIT 1) AS hold))
           AND ($6::boolean AND (
               SELECT bool_and(((m.done_at, d.message_id) > (r.unlisted_since, r.unlisted_after)) IS TRUE)
               FROM outbox_direct_route AS r
               WHERE r.consumer_id = $1 AND r.aggregate_type IN ('', m.aggregate_type))) IS NOT TRUE AS "is_due!",
       pg_postmaster_start_time() AS "server!"
FROM debt AS d
JOIN aggregate AS a ON a.aggregate_id = d.aggregate_id
LEFT JOIN LATERAL (
    SELECT o.aggregate_type, o.size_bytes, o.done_at FROM outbox AS o WHERE o.id = d.message_id LIMIT 1) AS m ON true
ORDER BY d.aggregate_id, d.message_id
