-- Called by schema::set_source. If $1 is not NULL, this is a copy of the database with that source, and inherits its queues.
-- Locks the row of outbox_identity, and those of outbox_queue, outbox_schedule and outbox_reconciliation.
-- Zero rows: it is no copy, or has inherited no queue.
--
-- The original's schedules say nothing of a copy's consumers, and would make its purges keep messages.
WITH declared AS (
    UPDATE outbox_identity AS i
    SET original_source = coalesce($1::text, nullif(i.original_source, i.source)), move_expected_until = NULL
    WHERE i.one
), schedules AS (
    DELETE FROM outbox_schedule WHERE $1::text IS NOT NULL
), results AS (
    DELETE FROM outbox_reconciliation WHERE $1::text IS NOT NULL
)
UPDATE outbox_queue SET is_inherited = true WHERE $1::text IS NOT NULL
