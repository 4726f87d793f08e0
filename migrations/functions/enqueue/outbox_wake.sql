-- This trigger function notifies a sleeping dispatcher. Each outbox has its own channel.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_wake() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    PERFORM setval('outbox_sleep', 1, false);
    -- PREPARE TRANSACTION fails after a NOTIFY. If the server allows two-phase commit, notify only
    -- while a dispatcher listens. Each listener holds this advisory lock.
    IF current_setting('max_prepared_transactions') <> '0' THEN
        PERFORM FROM pg_locks AS l
        JOIN pg_database AS d ON d.oid = l.database AND d.datname = current_database()
        WHERE l.locktype = 'advisory' AND l.classid = 1868722040 AND l.objid = TG_RELID;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    PERFORM pg_notify('outbox_enqueued_' || TG_RELID::text, '');
    RETURN NULL;
END
$$;
