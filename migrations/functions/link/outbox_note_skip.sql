-- A skipped message that was tried may have successors in its queue, whose inbox waits for it. This trigger
-- function lists it for a notice, whichever program audits the skip.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_note_skip() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    IF NEW.name ~ '^[0-9]{1,18}$' AND EXISTS (SELECT FROM outbox_queue_reader AS r WHERE r.waits_since IS NOT NULL) THEN
        INSERT INTO outbox_skip_notice (message_id)
        SELECT o.id FROM outbox AS o WHERE o.id = NEW.name::bigint AND o.ordered AND o.first_tried_at IS NOT NULL
        ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;
