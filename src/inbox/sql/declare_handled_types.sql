-- Called by inbox::subscription. The service has functions for the types ($1, $2), and ignores the event types $3.
-- Locks outbox_handled_type, then the row of outbox_identity if that changes, and waits.
-- It always returns one row.
SELECT true AS "is_declared!" FROM outbox_declare_handled_types($1::text[], $2::text[], $3::text[])
