-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_reject_key(key text, own_source text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = CASE
        WHEN key ~ '.-[0-9]{1,18}(?:-r[0-9]{1,9})?$'
        THEN format('the idempotency key is not from source %s: call outbox_apply in the schema '
                    'of the inbox that sent the request; in a test, get the request from '
                    'outbox_test_request', own_source)
        ELSE 'the idempotency key is missing or malformed: pass the idempotencykey of the event '
             'unchanged; in a test, get the request from outbox_test_request' END;
END
$$;

COMMENT ON FUNCTION outbox_apply_reject_key IS
    'Internal: raises the error for an idempotency key that is not from this inbox';
