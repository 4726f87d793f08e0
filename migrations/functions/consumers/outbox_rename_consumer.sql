-- Dispatchers know a consumer by the name on their route. So the record keeps its name until a route
-- with the new one is leased.
--
-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_rename_consumer(old_name text, new_name text, operator_name text, why text)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    former outbox_direct_consumer;
    is_recorded_anew boolean;
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO former FROM outbox_direct_consumer AS c WHERE c.inbox = old_name;
    is_recorded_anew := EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.inbox = new_name);
    IF former.id IS NULL AND NOT is_recorded_anew THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', old_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF is_recorded_anew
        AND EXISTS (SELECT FROM outbox_direct_route AS r WHERE r.consumer_id = former.id AND r.is_routed)
    THEN
        RAISE EXCEPTION '% and % are two consumers: choose another name, or remove one', old_name, new_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET next_name = new_name WHERE c.id = former.id;
    IF FOUND AND is_recorded_anew THEN
        PERFORM outbox_fall_behind(new_name);
        PERFORM outbox_complete_rename(former.id);
    END IF;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'rename', 'queue', new_name, why,
            jsonb_build_object('name', old_name), jsonb_build_object('name', new_name));
END
$$;

COMMENT ON FUNCTION outbox_rename_consumer IS
    'For `outbox consumer rename`: the record of an inbox, and what it is owed, follow it to a new name';
