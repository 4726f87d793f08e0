-- Called by dispatcher::listen. Identifies the outbox for a connection that lacks the pool's search_path.
-- Locks nothing.
-- Never zero rows: always one.
SELECT 'outbox'::regclass::oid::integer AS "oid!"
