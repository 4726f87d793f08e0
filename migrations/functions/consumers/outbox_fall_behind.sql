-- The lock keeps outbox_end_catch_up from clearing the mark before the caller's debts are visible.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_fall_behind(inbox_name text) RETURNS integer LANGUAGE plpgsql AS $$
DECLARE
    consumer integer;
BEGIN
    -- During a rename, dispatchers with either name can run, and neither may hold up its other inboxes.
    SELECT c.id INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.former_name)
    ORDER BY c.inbox = inbox_name DESC
    LIMIT 1
    FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', inbox_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET behind_since = now()
    WHERE c.id = consumer AND c.behind_since IS NULL;
    RETURN consumer;
END
$$;

COMMENT ON FUNCTION outbox_fall_behind IS
    'Internal: marks a consumer as behind, which must precede its debts, and returns its id';
