-- Called by reconcile::records_after. The next $6 applied ids after id $5 of the mark ($1, $2, $3, $4).
-- Locks nothing. Every mark yields a row, which bounds the cost; consumers but $7 yield only one.
-- Zero rows: all were read.
SELECT m.aggregate_id AS "aggregate_id!", m.consumer AS "consumer!",
       m.aggregate_type AS "aggregate_type!", m.source AS "source!",
       applied.id AS "id!", applied.applied_at AS "recorded_at?"
FROM (SELECT k.mark, k.last_id, k.aggregate_id, k.consumer, k.aggregate_type, k.source,
             CASE WHEN (k.aggregate_id, k.consumer, k.aggregate_type, k.source)
                       = ($1::text, $2::text, $3::text, $4::text)
                  THEN $5::bigint ELSE -1 END AS after_id
      FROM outbox_consumer_marks AS k
      WHERE (k.aggregate_id, k.consumer, k.aggregate_type, k.source) >= ($1, $2, $3, $4)
      ORDER BY k.aggregate_id, k.consumer, k.aggregate_type, k.source
      LIMIT $6::bigint + 1) AS m
CROSS JOIN LATERAL (
    (SELECT i.id, i.applied_at FROM outbox_consumer_ids AS i
     WHERE m.consumer IN ($7::text, '')
       AND i.mark = m.mark AND i.id > m.after_id AND i.id < m.last_id
     ORDER BY i.id LIMIT $6)
    UNION ALL
    -- The mark outlives the record of its last id.
    SELECT m.last_id, (SELECT i.applied_at FROM outbox_consumer_ids AS i
                       WHERE i.mark = m.mark AND i.id = m.last_id)
    WHERE m.last_id > m.after_id) AS applied
ORDER BY m.aggregate_id, m.consumer, m.aggregate_type, m.source, applied.id
LIMIT $6
