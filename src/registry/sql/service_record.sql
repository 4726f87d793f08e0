-- Called by registry::services::record. Records that the service $1 lists this outbox or inbox.
-- Locks its row of outbox_service if that is new, and waits.
-- Never zero rows: always one.
SELECT FROM outbox_record_service($1::text)
