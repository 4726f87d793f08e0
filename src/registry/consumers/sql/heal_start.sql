-- Called by consumers::healing::comparison. What has happened since the time $2 that matters to consumer $1.
-- Locks nothing.
-- Never zero rows: always one.
WITH resend AS MATERIALIZED (
    SELECT r.id
    FROM outbox_resend AS r
    JOIN outbox_direct_consumer AS c ON c.id = $1::integer
    WHERE r.state <> 'draft' AND coalesce(r.finished_at, now()) >= $2::timestamptz
      AND (string_to_array(r.queue, '+') && ARRAY[c.inbox, c.former_name] OR r.queue LIKE 'inbox:%@restored-%')
)
SELECT ARRAY(TABLE resend) AS "resends!",
       (SELECT min((SELECT o.done_at FROM outbox AS o WHERE o.id = i.message_id))
        FROM outbox_resend_item AS i
        WHERE i.resend_id = ANY (ARRAY(TABLE resend)) AND i.aggregate_id <> '') AS resent_from,
       outbox_backfilled_from($1::integer, $2::timestamptz, $3::timestamptz) AS backfilled_from,
       outbox_has_arrival($2) AS "has_arrival!",
       ARRAY(SELECT DISTINCT p.source FROM outbox_source_period AS p) AS "sources!"
