-- Called by reconcile::states. What an inbox knows of the messages (aggregate $1, id $2) of source $3.
-- Locks nothing. One snapshot sees either a record or the trace that its purge leaves.
-- Never zero rows: one per message, in order.
WITH found AS MATERIALIZED (
    SELECT w.place, w.aggregate_id, w.id, copies.*
    FROM unnest($1::text[], $2::bigint[]) WITH ORDINALITY AS w (aggregate_id, id, place)
    CROSS JOIN LATERAL (
        -- A conflicting or redriven copy has a record of its own.
        SELECT array_agg(c.state) FILTER (WHERE c.is_ours) AS states,
               array_agg(c.message_id) FILTER (WHERE c.is_ours AND c.state = 'done') AS done,
               array_agg(c.message_id) FILTER (WHERE c.is_ours AND c.state = 'gated') AS gates,
               min(c.source) FILTER (WHERE NOT c.is_ours) AS other_source,
               min(c.first_id) FILTER (WHERE c.is_ours) AS first_id
        FROM (SELECT stored.message_id, r.aggregate_id, r.source, r.outbox_id,
                     coalesce(replay.original_id, replay.message_id) AS first_id,
                     r.source IN ($3::text, 'outbox:unknown') AS is_ours,
                     -- Only a done message is purged.
                     coalesce((
                         SELECT CASE
                             WHEN o.status = 'dead' THEN 'gated'
                             WHEN o.status <> 'done' THEN 'waiting'
                             WHEN o.skip_reason IS NOT NULL THEN 'dismissed'
                             ELSE 'done' END
                         FROM outbox AS o WHERE o.id = stored.message_id), 'applied') AS state
              FROM outbox_received AS r
              LEFT JOIN LATERAL (
                  SELECT c.message_id, c.original_id, c.is_dropped FROM outbox_received_cause AS c
                  WHERE c.message_id = r.message_id LIMIT 1) AS replay ON true
              -- A dropped replay has the state of its original.
              CROSS JOIN LATERAL (
                  SELECT CASE WHEN replay.is_dropped THEN replay.original_id ELSE r.message_id END
              ) AS stored (message_id)
              WHERE r.producer_id = w.id::text
              -- Keeps the planner from reading the whole aggregate instead.
              OFFSET 0) AS c
        WHERE c.aggregate_id = w.aggregate_id AND c.outbox_id = w.id) AS copies
), unapplied AS MATERIALIZED (
    SELECT unnest(outbox_unapplied(ARRAY(SELECT unnest(f.done) FROM found AS f))) AS message_id
)
SELECT CASE
           WHEN 'gated' = ANY (f.states) THEN 'gated'
           WHEN f.done && ARRAY(TABLE unapplied) THEN 'unapplied'
           WHEN 'waiting' = ANY (f.states) THEN 'waiting'
           WHEN 'dismissed' = ALL (f.states) THEN 'dismissed'
           WHEN f.states IS NOT NULL THEN 'applied'
           WHEN f.id <= (SELECT max(e.outbox_id) FROM outbox_received_expired AS e
                         WHERE e.aggregate_id = f.aggregate_id
                           AND e.source IN ($3, 'outbox:unknown')) THEN 'expired'
           WHEN EXISTS (SELECT FROM (VALUES ($3), ('outbox:unknown')) AS s (source)
                        CROSS JOIN LATERAL (
                            SELECT FROM outbox_received AS r
                            WHERE r.aggregate_id = f.aggregate_id AND r.source = s.source
                              AND r.outbox_id > f.id
                              AND (SELECT c.original_id FROM outbox_received_cause AS c
                                   WHERE c.message_id = r.message_id) IS NULL
                            LIMIT 1) AS later) THEN 'overtaken'
           ELSE 'absent' END AS "state!: State",
       -- The caller reads their kinds, which tell a late message from another gate.
       coalesce(f.gates, '{}') AS "gates!",
       f.other_source AS "other_source?",
       ARRAY(SELECT (SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = c.message_id)
             FROM outbox_received_cause AS c WHERE c.original_id = f.first_id
             UNION ALL
             SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = f.first_id
       ) AS "versions!"
FROM found AS f
ORDER BY f.place
