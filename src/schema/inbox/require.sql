-- From now on, a message is done only with its record.
IF NOT EXISTS (SELECT FROM pg_trigger
               WHERE tgrelid = to_regclass('outbox') AND tgname = 'outbox_inbox') THEN
    RAISE EXCEPTION 'schema % is not an inbox, so it cannot require outbox_apply: select the inbox '
        'with --schema', current_schema();
ELSIF NOT outbox_requires_apply() THEN
    CREATE OR REPLACE TRIGGER outbox_require_apply BEFORE UPDATE OF status ON outbox FOR EACH ROW
        WHEN (NEW.status = 'done' AND OLD.status <> 'done' AND NEW.skip_reason IS NULL)
        EXECUTE FUNCTION outbox_require_apply();
END IF;
