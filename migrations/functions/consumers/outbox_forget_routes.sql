-- The debts of a consumer that is gone count for nothing. They can be many, so they are deleted separately.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_forget_routes(consumer integer, type_names text[], operator_name text, why text)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM outbox_direct_route AS r WHERE r.consumer_id = consumer AND r.aggregate_type = ANY (type_names);
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT operator_name, 'remove', 'queue', c.inbox, why,
           jsonb_build_object('aggregate_types', type_names, 'behind_since', c.behind_since), '{}'
    FROM outbox_direct_consumer AS c
    WHERE c.id = consumer;
    DELETE FROM outbox_direct_consumer AS c
    WHERE c.id = consumer AND NOT EXISTS (SELECT FROM outbox_direct_route AS r WHERE r.consumer_id = consumer);
END
$$;

COMMENT ON FUNCTION outbox_forget_routes IS
    'Internal: removes aggregate types from a consumer, and the consumer with its last one, and audits that';
