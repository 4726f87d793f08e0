-- The order is the lock of the receivers, the guard rows in sorted order, and the table.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_store_lock(
    messages outbox_incoming[], has_sourceless boolean, has_foreign boolean)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    is_locked boolean;
BEGIN
    -- An assignment costs less than PERFORM.
    is_locked := outbox_receive_lock(has_sourceless, has_foreign);
    INSERT INTO outbox_guard (aggregate_id)
    SELECT DISTINCT (unnest(messages)).aggregate_id COLLATE "C" ORDER BY 1
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    -- Any INSERT locks the table before it draws ids, and advances the ids after a restart.
    LOCK TABLE outbox IN ROW EXCLUSIVE MODE;
    IF outbox_is_other_server('outbox_server', 'outbox') THEN
        INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_store_lock IS
    'Internal: takes all locks that outbox_store needs for these messages';
