-- Called by schema::installation. The oid of the table of messages, which a new installation changes.
-- Locks nothing.
-- Never zero rows: always one. NULL: nothing is installed.
SELECT to_regclass('outbox')::oid::bigint AS oid
