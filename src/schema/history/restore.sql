-- Take the lock of `outbox migrate`. sqlx derives its key from the CRC-32 of the database name.
DECLARE
    bytes CONSTANT bytea := convert_to(current_database(), 'UTF8');
    crc bigint := 4294967295;
BEGIN
    FOR i IN 0 .. length(bytes) - 1 LOOP
        crc := crc # get_byte(bytes, i);
        FOR j IN 1 .. 8 LOOP
            crc := (crc >> 1) # ((crc & 1) * 3988292384);
        END LOOP;
    END LOOP;
    PERFORM pg_advisory_xact_lock(1026731422 * (crc # 4294967295));
END;

-- A schema-only dump or a test cleaner leaves an outbox without its migration history. Restore it.
<<restore>>
DECLARE
    here CONSTANT oid := (SELECT oid FROM pg_namespace WHERE nspname = current_schema());
    objects CONSTANT text[] := ARRAY(
        SELECT c.relname || '.' || a.attname
        FROM pg_class AS c JOIN pg_attribute AS a ON a.attrelid = c.oid
        WHERE c.relnamespace = here AND starts_with(c.relname, 'outbox')
        UNION ALL
        SELECT p.proname::text FROM pg_proc AS p WHERE p.pronamespace = here);
    stamp bigint;
    installed bigint;
    first_missing bigint;
    is_new boolean;
BEGIN
    EXIT restore WHEN NOT EXISTS (
        SELECT FROM pg_class WHERE relnamespace = here AND relname = 'outbox');
    IF 'outbox_migrations.checksum' = ANY (objects) THEN
        EXIT restore WHEN EXISTS (SELECT FROM outbox_migrations);
    END IF;
    IF NOT objects @> ARRAY['outbox_migrations.checksum', 'outbox.lease_version', 'outbox.parked',
                            'outbox.broker_sequence', 'outbox.size_bytes'] THEN
        RAISE EXCEPTION 'schema % has a table named `outbox` that this program did not create: use '
            'a separate schema, for example --schema=messages, or rename that table',
            current_schema();
    END IF;

    -- From version 19, the version is stamped on the catalog. Earlier ones each added an object.
    SELECT substring(pg_get_expr(adbin, adrelid) FROM '^[0-9]+$') INTO stamp
    FROM pg_attrdef WHERE adrelid = 'outbox_migrations'::regclass AND adnum = 1;
    SELECT max(version) FILTER (WHERE is_present), min(version) FILTER (WHERE NOT is_present)
    INTO installed, first_missing
    FROM (VALUES (11, objects @> ARRAY['outbox.ordered', 'outbox_audit.login', 'outbox_refusal']),
                 (12, 'outbox_other_server' = ANY (objects)),
                 (13, 'outbox_destination.trouble' = ANY (objects)),
                 (14, 'outbox_replaced.headers' = ANY (objects)),
                 (15, 'outbox.queue' = ANY (objects)),
                 (16, 'outbox_guard_in_time' = ANY (objects)),
                 (17, objects && ARRAY['outbox_new_message.id', 'outbox_enqueue_text']),
                 (18, objects && ARRAY['outbox_identity.source', 'outbox_oldest_program']),
                 (19, stamp IS NOT NULL OR 'outbox_enqueue_or_gate' = ANY (objects))
         ) AS added (version, is_present);
    IF installed = 19 THEN
        installed := stamp;
    END IF;
    IF installed IS NULL OR first_missing < installed THEN
        RAISE EXCEPTION 'outbox_migrations is empty, and schema % matches no version of the '
            'outbox: load a complete dump, including functions, or copy the rows of '
            'outbox_migrations from the original database', current_schema();
    ELSIF installed > {known} THEN
        RAISE EXCEPTION 'outbox_migrations is empty, and schema version % is newer than {known}: '
            'migrate with the newer program', installed;
    END IF;

    INSERT INTO outbox_migrations (version, description, success, checksum, execution_time)
    SELECT version, description, true, decode(checksum, 'hex'), 0
    FROM (VALUES
        {history}
    ) AS known (version, description, checksum)
    WHERE version <= installed;
    INSERT INTO outbox_sample DEFAULT VALUES ON CONFLICT DO NOTHING;
    IF installed >= 12 THEN
        -- A cleaner that disables triggers may have restarted the ids: the next INSERT advances them.
        PERFORM setval('outbox_server', 1);
    END IF;
    IF installed >= 18 THEN
        -- A schema that was loaded without its data has never drawn an id.
        is_new := installed >= {keeps_source}
            AND NOT EXISTS (SELECT FROM outbox_identity) AND NOT EXISTS (SELECT FROM outbox_audit)
            AND pg_sequence_last_value(pg_get_serial_sequence('outbox', 'id')) IS NULL;
        {restore_source};
        IF is_new THEN
{draw_source}        END IF;
    END IF;
    PERFORM set_config('outbox.restored', installed::text, true);
END;
