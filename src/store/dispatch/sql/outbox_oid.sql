-- Called by Store::listen. Identifies the outbox for a connection that lacks the pool's search_path.
-- Locks nothing.
-- Never zero rows: always one, NULL if there is no outbox.
SELECT to_regclass('outbox')::oid::integer AS oid
