-- Called by consumers::debts. The inboxes $1, with the troubles $2, are owed the messages ($3, $4) of the source $5.
-- Locks their consumers by name, then the new debts in order, and waits.
-- Never zero rows: always one.
SELECT true AS "is_recorded!"
FROM outbox_owe($1::text[], $2::text[], $3::text[], $4::bigint[], $5::text)
