-- Called by tasks::notices. Ends the notices that no inbox needs, and lists those after an id that can be sent now.
-- Locks the notices that it ends, and waits.
-- Zero rows: no inbox has to learn of a skip, or not yet.
-- Parameters: routes, ready, forces_runs, after, max_rows
--
-- An inbox can wait for a skipped message only if that shared a request with a successor. By default, that happens
-- only until `waits_until`. A consumer that is down still needs its notice, so one that is no longer seen counts for
-- as long as SQS can keep a message.
--
-- A notice names a done message as its predecessor, so it waits until nothing unfinished precedes it (P10).
WITH running AS MATERIALIZED (
    SELECT d.labels FROM outbox_destination AS d WHERE d.kind = 'dispatcher' AND d.routes_until > now()
), noted AS NOT MATERIALIZED (
    SELECT n.message_id AS id, m.aggregate_type, m.aggregate_id, m.event_type, m.created_at, m.skip_reason,
           EXISTS (
               SELECT FROM running AS d
               JOIN outbox_queue_reader AS r ON r.queue = coalesce(d.labels ->> m.aggregate_type, d.labels ->> '')
               WHERE r.obstacle IS DISTINCT FROM 'no_inbox'
                 AND r.waits_until > now() - interval '14 days'
                 AND (@forces_runs::boolean OR m.first_tried_at <= r.waits_until)) AS is_needed
    FROM outbox_skip_notice AS n
    CROSS JOIN LATERAL (
        SELECT o.aggregate_type, o.aggregate_id, o.event_type, o.created_at, o.first_tried_at, o.skip_reason
        FROM outbox AS o
        WHERE o.id = n.message_id
        LIMIT 1) AS m
), ended AS (
    DELETE FROM outbox_skip_notice AS n
    WHERE n.message_id = ANY (ARRAY(
        -- Once per pass is enough. Without a running dispatcher, the routes are unknown.
        SELECT m.id FROM noted AS m WHERE @after::bigint = 0 AND EXISTS (TABLE running) AND NOT m.is_needed LIMIT 10000))
)
SELECT m.id AS "id!", m.aggregate_type AS "aggregate_type!", m.aggregate_id AS "aggregate_id!",
       m.event_type AS "event_type!", m.created_at AS "created_at!"
FROM noted AS m
WHERE m.id > @after::bigint
  AND m.skip_reason IS NOT NULL
  AND {{ route("m") }} #>> '{}' = ANY (@ready::text[])
  AND m.is_needed
  AND {{ is_head("m", "NULL") }}
  AND NOT {{ is_held("m") }}
ORDER BY m.id
LIMIT @max_rows::bigint
