-- A group that has run out of time deletes the records of the messages whose functions it has not called. Those are the
-- last ones of their aggregates. `last_applied` has, for each id, the message that its aggregate has now applied last.
--
-- It changes only what this transaction has written.
--
-- Execute: handler
CREATE OR REPLACE FUNCTION outbox_apply_take_back(ids bigint[], last_applied bigint[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER
SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    aggregate text COLLATE "C";
BEGIN
    FOR place IN 1 .. cardinality(ids) LOOP
        DELETE FROM outbox_applied AS a WHERE a.message_id = ids[place] AND a.transaction_id = pg_current_xact_id()
        RETURNING a.aggregate_id INTO aggregate;
        IF NOT FOUND THEN
            PERFORM outbox_apply_reject(ids[place], 'has no record of this transaction: roll back');
        END IF;

        IF last_applied[place] IS NULL THEN
            DELETE FROM outbox_applied_last AS l WHERE l.aggregate_id = aggregate;
        ELSE
            UPDATE outbox_applied_last AS l SET message_id = last_applied[place]
            WHERE l.aggregate_id = aggregate AND l.message_id > last_applied[place];
        END IF;
    END LOOP;
END
$$;

COMMENT ON FUNCTION outbox_apply_take_back IS
    'Internal: undoes outbox_apply_group for the messages whose functions were not called';
