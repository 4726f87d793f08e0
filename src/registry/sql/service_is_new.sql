-- Called by registry::services::is_new_to. Whether this schema has finished no message, and has none of the services $1.
-- Locks nothing.
-- Never zero rows: always one.
SELECT NOT EXISTS (SELECT FROM outbox_service AS s WHERE s.name = ANY ($1::text[]))
       AND NOT EXISTS (SELECT FROM outbox AS o WHERE o.status = 'done') AS "is_new!"
