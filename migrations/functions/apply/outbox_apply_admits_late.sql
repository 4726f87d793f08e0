-- Without the order guard, an outbox's message can commit after a later one of its aggregate was
-- applied. As with a late arrival in an inbox, only an operator can admit it (P10).
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_admits_late(wanted bigint) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted)
        OR (SELECT o.status FROM outbox AS o WHERE o.id = wanted) = 'done'
    THEN
        RETURN false;
    ELSIF NOT EXISTS (SELECT FROM outbox_audit AS a
                      WHERE a.kind = 'message' AND a.name = wanted::text
                        AND a.action IN ('retry', 'reschedule')) THEN
        PERFORM outbox_apply_reject(wanted, 'was committed after a later message of its aggregate was '
            'applied: retry it to apply it out of order, or skip it. `outbox migrate` restores the order guard');
    END IF;
    RETURN true;
END
$$;

COMMENT ON FUNCTION outbox_apply_admits_late IS
    'Internal: false for a duplicate, true for a late message that an operator has retried; else it fails';
