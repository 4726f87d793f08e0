-- Called by inspect::left_out. Those of the producer's ids $1 in the groups $2, from the sources $3, that this inbox goes on without.
-- Locks nothing.
-- An id that is missing from the result was received, is awaited, or is unknown here.
SELECT sent.id AS "id!", absent.state AS "state!", absent.noted_at AS "noted_at!",
       given_up.answered_by AS "by?", given_up.reason AS "reason?"
FROM unnest($1::bigint[], $2::text[]) AS sent (id, aggregate_id)
CROSS JOIN unnest($3::text[]) AS known (source)
CROSS JOIN LATERAL (
    SELECT a.state, a.noted_at
    FROM outbox_absent AS a
    WHERE a.aggregate_id = sent.aggregate_id AND a.source = known.source AND a.outbox_id = sent.id
    LIMIT 1) AS absent
LEFT JOIN LATERAL (
    SELECT e.answered_by, e.reason
    FROM outbox_audit AS e
    WHERE absent.state = 'abandoned' AND e.aggregate_id = sent.aggregate_id AND e.action = 'abandon'
      AND e.before -> 'awaited' @> jsonb_build_array(jsonb_build_object('source', known.source, 'outbox_id', sent.id))
    LIMIT 1) AS given_up ON true
WHERE absent.state <> 'awaited'
