-- Called by operator::erase. Erases the done or purged messages $1, and audits it.
-- Locks their archived contents and audit entries, and waits.
-- A row that is missing from the result was purged and left nothing to erase.
SELECT e.id AS "id!" FROM outbox_erase($1::bigint[], $2::text, $3::text) AS e (id)
