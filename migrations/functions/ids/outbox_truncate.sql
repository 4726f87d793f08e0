-- TRUNCATE ... RESTART IDENTITY restarts the ids between the two triggers that call this function.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_truncate() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    used bigint;
BEGIN
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('outbox.used', coalesce(pg_sequence_last_value(ids)::text, ''), true);
        RETURN NULL;
    END IF;
    used := nullif(current_setting('outbox.used'), '');
    IF used > coalesce(pg_sequence_last_value(ids), 0) THEN
        PERFORM setval(ids, used);
        RAISE WARNING 'message ids continue from %: SQS and consumers drop messages whose ids they have seen', used + 1
            USING HINT = 'Where nothing was ever sent, as in a test, ALTER TABLE outbox ALTER COLUMN id RESTART begins at 1.';
    END IF;
    RETURN NULL;
END
$$;
