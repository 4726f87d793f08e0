-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_lock(has_sourceless boolean, has_foreign boolean) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    inbox CONSTANT integer := 'outbox'::regclass::oid;
BEGIN
    -- The original of such a message may be in another group, whose guard does not cover it.
    IF has_foreign AND NOT has_sourceless THEN
        PERFORM FROM outbox_received_traits AS t WHERE NOT t.is_foreign
        ORDER BY t.is_foreign, t.body_hash LIMIT 1;
    END IF;
    IF has_sourceless OR FOUND THEN
        PERFORM pg_advisory_xact_lock(hashtext('outbox receive'), inbox);
    ELSE
        PERFORM pg_advisory_xact_lock_shared(hashtext('outbox receive'), inbox);
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_receive_lock IS
    'Makes a batch that may have a copy without its identity wait for all other receivers';
