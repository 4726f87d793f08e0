-- Called by schema::set_source. If $1 is not NULL, this is a copy of the database with that source, and inherits its queues.
-- Locks the row of outbox_identity, and those of outbox_queue.
-- Zero rows: it is no copy, or has inherited no queue.
WITH declared AS (
    UPDATE outbox_identity AS i
    SET original_source = coalesce($1::text, nullif(i.original_source, i.source)), move_expected_until = NULL
    WHERE i.one
)
UPDATE outbox_queue SET is_inherited = true WHERE $1::text IS NOT NULL
