-- Called by Group::take_back, which fills in the schema. Deletes this transaction's records of the messages $1.
-- Locks only rows that this transaction has written.
-- Never zero rows: it fails unless each message has such a record.
SELECT {schema}.outbox_apply_take_back($1::bigint[], $2::bigint[])
