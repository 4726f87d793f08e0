-- Called by inbox::external::unhandled_ids. The unhandled events of the types $1, in the order of their arrival.
-- Locks nothing.
-- Zero rows: these types have none.
SELECT u.message_id FROM outbox_unhandled AS u WHERE u.event_type = ANY ($1::text[]) ORDER BY u.message_id + 0
