-- Execute: dispatcher, operator, reader
CREATE OR REPLACE FUNCTION outbox_refused_gates() RETURNS TABLE (message_id bigint, lease_version bigint)
LANGUAGE sql STABLE AS $$
    SELECT e.message_id,
           (SELECT coalesce(a.lease_version, -1) FROM outbox_applied AS a WHERE a.message_id = e.message_id)
    FROM outbox_effects(ARRAY(
        SELECT g.id FROM (SELECT o.id FROM outbox AS o WHERE o.status = 'dead' ORDER BY o.id LIMIT 10000) AS g
        WHERE (SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = g.id) IS NOT NULL)) AS e
    WHERE e.effect = 'refused'
$$;

COMMENT ON FUNCTION outbox_refused_gates IS
    'Internal: those of the first 10,000 gates whose handler committed its record and then failed';
