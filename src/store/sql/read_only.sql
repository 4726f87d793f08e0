-- Called by Store::connect for connections that come back, and by Store::is_writable: whether this is a standby, or a primary that refuses writes.
-- Locks nothing.
-- Never zero rows.
SELECT current_setting('transaction_read_only') AS "read_only!"
