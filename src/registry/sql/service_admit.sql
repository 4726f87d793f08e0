-- Called by registry::services::admit. Lets the service $1, once named $2, handle this inbox. With $3, beside others.
-- Locks the table outbox_service if that name is new, and waits.
-- Never zero rows: always one. The array is empty if it is admitted.
SELECT outbox_admit_service($1::text, $2::text[], $3::boolean) AS "owners!"
