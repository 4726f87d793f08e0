-- This trigger function runs at the commit of a group, and fails unless the caller of outbox_apply_group has declared
-- the group complete. A function's own COMMIT would lose the messages whose functions have not run yet (P10).
--
-- The role may have no privilege by then, so it calls none of our functions.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_protect_group() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF pg_catalog.current_setting('outbox.group', true) IS DISTINCT FROM 'complete' THEN
        RAISE EXCEPTION 'a function must not commit a transaction that it shares with other events'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_protect_group IS
    'Keeps a Rust function from committing a transaction that it shares';
