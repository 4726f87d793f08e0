-- Called by enqueue, inside the producer's own transaction: enqueue.sql for one message, which costs half as much.
-- Locks the guard row of its aggregate until the transaction ends; waits for other producers of this aggregate.
-- Never zero rows: an INSERT writes the message or fails.
WITH guarded AS (
    INSERT INTO outbox_guard (aggregate_id)
    SELECT $2::text
    WHERE $7::boolean
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false
    RETURNING aggregate_id
)
INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered)
SELECT $1::text, $2::text, $3::text, $4::text::jsonb, $5::text::jsonb, coalesce($6::timestamptz, now()), $7::boolean
WHERE (SELECT count(*) FROM guarded) >= 0
RETURNING id
