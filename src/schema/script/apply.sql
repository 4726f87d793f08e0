-- Apply the missing migrations, and record them as `outbox migrate` does.
DECLARE
    -- A client package lowers this, so that a committed migration always installs the same version.
    last_version CONSTANT integer := {last_version};
    draws_source CONSTANT boolean := to_regclass('outbox') IS NULL AND last_version >= {keeps_source};
    migration record;
    is_intact boolean;
    patience CONSTANT text := current_setting('lock_timeout');
    tables text[] := ARRAY['outbox_guard', 'outbox'];
    has_first boolean;
BEGIN
    FOR migration IN
        SELECT version, description, decode(checksum, 'hex') AS checksum, stamp,
               replace(body, carriage_return, '') AS body
        FROM (VALUES

{migrations}

        ) AS known (version, description, checksum, stamp, body)
        WHERE version <= last_version
        ORDER BY version
    LOOP
        SELECT m.success AND m.checksum = migration.checksum INTO is_intact
        FROM outbox_migrations AS m WHERE m.version = migration.version;
        CONTINUE WHEN is_intact;
        IF NOT is_intact THEN
            RAISE EXCEPTION 'migration % is recorded as failed or with another checksum: compare '
                'outbox_migrations with the release that applied it', migration.version;
        ELSIF sha384(convert_to(migration.body, 'UTF8')) <> migration.checksum THEN
            RAISE EXCEPTION 'the text of migration % was changed: print this script again, and '
                'run it from a file, without formatting or substitution', migration.version;
        END IF;
        -- The strongest locks first: taking one later could deadlock with a producer. Producers lock
        -- the two tables in either order, so the second wait is short, and the next try swaps them.
        IF to_regclass('outbox_guard') IS NOT NULL AND has_first IS NULL THEN
            LOCK TABLE outbox_migrations IN ACCESS EXCLUSIVE MODE;
            FOR try IN 1 .. 20 LOOP
                has_first := false;
                BEGIN
                    EXECUTE format('LOCK TABLE %I IN ACCESS EXCLUSIVE MODE', tables[1]);
                    has_first := true;
                    PERFORM set_config('lock_timeout', '50ms', true);
                    EXECUTE format('LOCK TABLE %I IN ACCESS EXCLUSIVE MODE', tables[2]);
                    PERFORM set_config('lock_timeout', patience, true);
                    EXIT;
                EXCEPTION WHEN lock_not_available THEN
                    IF try = 20 OR NOT has_first THEN
                        RAISE;
                    END IF;
                    tables := ARRAY[tables[2], tables[1]];
                END;
            END LOOP;
        END IF;
        EXECUTE migration.stamp || migration.body;
        IF draws_source AND migration.version = {stores_source} THEN
{draw_source}        END IF;
        INSERT INTO outbox_migrations (version, description, success, checksum, execution_time)
        VALUES (migration.version, migration.description, true, migration.checksum, 0);
    END LOOP;
END;
