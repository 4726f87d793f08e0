-- Called by enqueue, inside the producer's own transaction: enqueue.sql for one message, which costs half as much.
-- Locks the guard row of its aggregate until the transaction ends; waits for other producers of this aggregate.
-- Never zero rows: an INSERT writes the message or fails.
--
-- While it takes a guard, application_name shows the aggregate: see inspect/sql/guard_waits.sql.
-- The last condition reads that setting, takes the guard, and restores the setting, before the id is
-- drawn. Keeping the setting in a CTE, as enqueue.sql does, would cost 2% more.
--
-- outbox.guarded is on during the INSERT, so that the trigger outbox_guard does not take the guard again.
WITH guarded AS (
    INSERT INTO outbox_guard (aggregate_id)
    SELECT $2::text
    WHERE $7::boolean
      AND set_config('application_name',
                     ('guard: ' || $2::text || ' | ' || current_setting('application_name'))::name, true) IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false
    RETURNING aggregate_id
)
INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered)
SELECT $1::text, $2::text, $3::text, $4::text::jsonb, $5::text::jsonb, coalesce($6::timestamptz, now()), $7::boolean
WHERE set_config('application_name',
                 current_setting('application_name') || (SELECT CASE WHEN count(*) >= 0 THEN '' END FROM guarded),
                 true) IS NOT NULL
  AND set_config('outbox.guarded', 'on', true) IS NOT NULL
RETURNING id, set_config('outbox.guarded', '', true) AS guarded
