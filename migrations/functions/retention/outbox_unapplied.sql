-- Execute: dispatcher, operator, reader, housekeeper
CREATE OR REPLACE FUNCTION outbox_unapplied(ids bigint[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE SECURITY DEFINER SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL THEN
        RETURN NULL;
    ELSIF outbox_required_types() <> '{}' THEN
        -- See outbox_effects. This spares it every message that went to another destination.
        RETURN '{}';
    END IF;
    RETURN ARRAY(
        SELECT e.message_id
        -- Nearly all have a record and no response. Leaving them out here is several times faster.
        FROM outbox_effects(ARRAY(
            SELECT m.id
            FROM (SELECT unnest(ids)
                  EXCEPT SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = ANY (ids)
                  UNION SELECT s.message_id FROM outbox_response AS s WHERE s.message_id = ANY (ids)) AS m (id)
            ORDER BY array_position(ids, m.id)
        )) AS e
        WHERE e.effect IN ('unapplied', 'refused')
          AND (SELECT o.status FROM outbox AS o WHERE o.id = e.message_id) = 'done');
END
$$;

COMMENT ON FUNCTION outbox_unapplied IS
    'Those of the ids that are done, although response and record disagree. NULL if no handler records';
