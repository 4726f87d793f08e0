-- Mark the installation as an inbox.
IF NOT EXISTS (SELECT FROM pg_trigger
               WHERE tgrelid = to_regclass('outbox') AND tgname = 'outbox_inbox') THEN
    CREATE OR REPLACE TRIGGER outbox_inbox BEFORE INSERT OR UPDATE OF headers ON outbox FOR EACH ROW
        WHEN (NOT NEW.headers ?& '{outbox:source,outbox:id,outbox:time}')
        EXECUTE FUNCTION outbox_keep_identity();
END IF;
