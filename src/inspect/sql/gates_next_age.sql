-- Called by inspect::gates. The age in seconds of the message behind each of the heads $1 of the aggregates $2.
-- Locks nothing.
-- Never zero rows: one for each head, in order. It is NULL if nothing waits.
SELECT (SELECT greatest(date_part('epoch', now() - next.due_at), 0)
        FROM (SELECT outbox_due_at(w.created_at, w.scheduled_at, w.available_at, w.first_tried_at) AS due_at
              FROM outbox AS w
              WHERE (w.aggregate_id, w.id) > (head.aggregate_id, head.id)
                AND (w.aggregate_id, w.id) <= (head.aggregate_id, 9223372036854775807::bigint)
                AND w.status IN ('pending', 'processing', 'dead')
              ORDER BY w.aggregate_id, w.id
              LIMIT 1) AS next) AS age_seconds
FROM unnest($1::bigint[], $2::text[]) WITH ORDINALITY AS head (id, aggregate_id, place)
ORDER BY head.place
