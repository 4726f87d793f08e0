-- Called by consumers::changes. Operator $3 renames the inbox $1 to $2.
-- Locks outbox_direct_route against changes, then both consumers, and waits.
-- Never zero rows: always one.
SELECT true AS "is_renamed!" FROM outbox_rename_consumer($1::text, $2::text, $3::text, $4::text)
