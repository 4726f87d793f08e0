-- Called by consumers::debts. Turns up to $2 of the messages that consumer $1 has missed into debts.
-- Locks outbox_direct_route against changes, then the new debts in order, and waits.
-- Never zero rows: always one.
SELECT true AS "is_listed!" FROM outbox_list_debts($1::integer, $2::integer)
