-- This trigger function deletes what belongs to a deleted message.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_delete_dependents() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        DELETE FROM outbox_failure_text WHERE true;
        DELETE FROM outbox_call WHERE true;
        DELETE FROM outbox_cause WHERE true;
        DELETE FROM outbox_repeat WHERE true;
        DELETE FROM outbox_unhandled WHERE true;
        DELETE FROM outbox_reordered WHERE true;
        DELETE FROM outbox_wait WHERE true;
        DELETE FROM outbox_skip_notice WHERE true;
        DELETE FROM outbox_absent WHERE state = 'awaited';
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM outbox_wait) THEN
        DELETE FROM outbox_wait AS w USING deleted AS d WHERE (w.aggregate_id, w.message_id) = (d.aggregate_id, d.id);
    END IF;
    IF EXISTS (SELECT FROM outbox_replaced) THEN
        DELETE FROM outbox_replaced AS r WHERE r.message_id IN (SELECT d.id FROM deleted AS d);
    END IF;
    IF EXISTS (SELECT FROM outbox_failure) THEN
        DELETE FROM outbox_failure AS f WHERE f.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_failure_text) THEN
        DELETE FROM outbox_failure_text AS t WHERE t.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_call) THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_skip_notice) THEN
        DELETE FROM outbox_skip_notice AS n WHERE n.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_repeat) THEN
        UPDATE outbox_repeat AS p SET body = NULL WHERE p.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_unhandled) THEN
        DELETE FROM outbox_unhandled AS u WHERE u.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    DELETE FROM outbox_cause AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    RETURN NULL;
END
$$;
