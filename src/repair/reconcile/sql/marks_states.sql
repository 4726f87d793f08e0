-- Called by reconcile::states. What consumer $5 knows of (aggregate $1, id $2, type $3) of source $4.
-- Locks nothing.
-- Never zero rows: one per message, in order.
--
-- Follows outbox_consumer_lookup, which only its owner may call. $6: the legacy marks may cover this
-- consumer and source. $7: they cover no other.
SELECT CASE
           WHEN 'late' = ANY (listed.states) THEN 'late'
           WHEN 'unknown' = ANY (listed.states) THEN 'gated'
           WHEN 'applied' = ANY (marked.states || listed.states) THEN 'applied'
           WHEN 'admitted' = ANY (listed.states) THEN 'waiting'
           WHEN 'dismissed' = ANY (listed.states) THEN 'dismissed'
           WHEN 'expired' = ANY (marked.states) THEN 'expired'
           WHEN 'legacy_mark' = ANY (marked.states) THEN 'legacy_mark'
           WHEN 'overtaken' = ANY (marked.states) THEN 'overtaken'
           ELSE 'absent' END AS "state!: State",
       marked.other_source AS "other_source?", '{}'::bigint[] AS "versions!"
FROM unnest($1::text[], $2::bigint[], $3::text[])
     WITH ORDINALITY AS w (aggregate_id, id, aggregate_type, place)
CROSS JOIN LATERAL (
    SELECT array_agg(CASE WHEN l.state = 'open' THEN l.result ELSE l.state END) AS states
    FROM outbox_consumer_late AS l
    WHERE l.aggregate_id = w.aggregate_id AND l.id = w.id AND l.source IN ($4::text, '')
      AND (l.consumer = $5::text OR (l.consumer = '' AND $7::boolean))) AS listed
CROSS JOIN LATERAL (
    SELECT array_agg(CASE
               WHEN m.is_legacy AND (v.state = 'expired' OR (v.state = 'applied' AND NOT $7))
               THEN 'legacy_mark'
               -- Each aggregate type has its own mark, but a replacement can change the type.
               WHEN m.is_legacy OR m.aggregate_type = w.aggregate_type OR v.state = 'applied'
               THEN v.state END) FILTER (WHERE m.source IN ($4, '')) AS states,
           min(m.source) FILTER (WHERE m.source NOT IN ($4, '') AND v.state = 'applied')
               AS other_source
    FROM (SELECT k.mark, k.last_id, k.source, k.aggregate_type, false AS is_legacy
          FROM outbox_consumer_marks AS k
          WHERE k.aggregate_id = w.aggregate_id AND k.consumer = $5 AND $5 <> ''
          UNION ALL
          -- Above synced_id, is_new has applied messages and recorded no ids.
          SELECT k.mark, CASE WHEN c.last_id <= k.synced_id THEN k.last_id ELSE c.last_id END,
                 '', '', true
          FROM outbox_consumed AS c
          LEFT JOIN outbox_consumer_marks AS k ON k.aggregate_id = w.aggregate_id AND k.consumer = ''
          WHERE $6::boolean AND c.aggregate_id = w.aggregate_id) AS m
    CROSS JOIN LATERAL (
        SELECT CASE
            WHEN w.id = m.last_id THEN 'applied'
            WHEN m.source = '' AND NOT m.is_legacy THEN coalesce(
                (SELECT 'applied' FROM outbox_consumer_redriven AS r
                 WHERE r.mark = m.mark AND r.id = w.id LIMIT 1), 'overtaken')
            ELSE coalesce(
                (SELECT CASE WHEN i.id = w.id THEN 'applied'
                             WHEN i.previous_id < w.id THEN 'overtaken' END
                 FROM outbox_consumer_ids AS i
                 WHERE i.mark = m.mark AND i.id >= w.id ORDER BY i.id LIMIT 1), 'expired') END AS state
        -- Evaluates the subqueries once.
        OFFSET 0) AS v
    WHERE w.id <= m.last_id) AS marked
ORDER BY w.place
