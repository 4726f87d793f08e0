-- Called by Outbox::write_many or by the caller's own driver, inside the caller's transaction.
-- Locks the guard rows in sorted order, since a volatile function is evaluated after the sort.
-- Never fewer rows than messages: it writes all of them or fails.
WITH written AS MATERIALIZED (
    SELECT m.place, {schema}.outbox_enqueue_text(
               m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
               coalesce(m.available_at, now()), m.ordered) AS id
    FROM ROWS FROM (json_to_recordset(CAST(CAST($1 AS text) AS json)) AS (
             aggregate_type text, aggregate_id text, event_type text, payload text, headers text,
             available_at timestamptz, ordered boolean))
         WITH ORDINALITY AS m (aggregate_type, aggregate_id, event_type, payload, headers,
                               available_at, ordered, place)
    ORDER BY m.aggregate_id COLLATE "C", m.place
)
SELECT w.id FROM written AS w ORDER BY w.place
