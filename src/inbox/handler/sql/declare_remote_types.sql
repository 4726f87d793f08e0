-- Called by handler::calls. Records that the event types $2 of the aggregate types $1 call a provider.
-- Locks the new rows of outbox_remote_type in order, and waits.
-- Never zero rows: always one.
SELECT true AS "is_declared!" FROM outbox_declare_remote_types($1::text[], $2::text[])
