-- A new inbox requires outbox_apply. One that has only lost its mark is not new.
DECLARE
    is_new CONSTANT boolean := NOT EXISTS (SELECT FROM outbox_received) AND NOT EXISTS (
        SELECT FROM pg_trigger WHERE tgrelid = to_regclass('outbox') AND tgname = 'outbox_inbox');
BEGIN
{mark}IF is_new THEN
{require}END IF;
END;
