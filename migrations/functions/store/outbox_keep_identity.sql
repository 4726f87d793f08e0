-- Every row of an inbox has its producer's identity.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_keep_identity() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_OP = 'INSERT' AND NOT NEW.headers ?& '{outbox:source,outbox:id}' THEN
        RAISE EXCEPTION 'schema % is an inbox, which only outbox_receive fills: write new messages '
            'to an outbox', TG_TABLE_SCHEMA USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF TG_OP = 'UPDATE' AND NEW.headers ->> 'outbox:body' IS DISTINCT FROM 'erased' THEN
        NEW.headers := NEW.headers || jsonb_strip_nulls(jsonb_build_object(
            'outbox:source', OLD.headers -> 'outbox:source',
            'outbox:id', OLD.headers -> 'outbox:id',
            'outbox:time', OLD.headers -> 'outbox:time'));
    END IF;
    RETURN NEW;
END
$$;

COMMENT ON FUNCTION outbox_keep_identity IS
    'The function of the trigger outbox_inbox';
