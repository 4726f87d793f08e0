-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_json(document text, OUT value jsonb, OUT is_escaped boolean)
LANGUAGE plpgsql STABLE AS $$
BEGIN
    FOREACH is_escaped IN ARRAY '{false,true}'::boolean[] LOOP
        BEGIN
            value := document::jsonb;
            RETURN;
        EXCEPTION WHEN data_exception OR program_limit_exceeded OR feature_not_supported THEN
            -- NUL, an unpaired surrogate, or a character outside the database's encoding.
            document := regexp_replace(replace(document, '\\', '\u005c'),
                                       '\\(u(?:0000|00[89a-f]|0[1-9a-f]|[1-9a-f]))', '\\\\\1', 'gi');
        END;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_receive_json IS
    'Parses JSON, keeping escapes as text if they cannot be stored. NULL if it is not JSON';
