-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_apply_lock(aggregate_id text) RETURNS bigint LANGUAGE sql STABLE AS $$
    SELECT hashtextextended(aggregate_id, 'outbox'::regclass::oid::bigint)
$$;

COMMENT ON FUNCTION outbox_apply_lock IS
    'The advisory lock of an aggregate''s handlers. Unlike a row lock, pg_locks shows its holder';
