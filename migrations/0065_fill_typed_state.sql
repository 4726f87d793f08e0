-- Fills the new columns, and error_code where a release left it empty or vague. It is a migration of its own, so
-- that no producer waits for it. It locks only messages that have an error, or on which an operator has acted.

DO $$
DECLARE
    message_id bigint;
BEGIN
    FOR message_id IN
        SELECT a.name::bigint FROM outbox_audit AS a
        WHERE a.kind = 'message' AND a.action IN ('retry', 'replace', 'reapply') AND a.name ~ '^[0-9]{1,18}$'
        UNION
        SELECT r.message_id FROM outbox_reordered AS r WHERE r.key_revision IS NOT NULL
        ORDER BY 1
    LOOP
        PERFORM outbox_update_key(message_id);
    END LOOP;
END
$$;

-- The code for an error of a release, whose wording no longer changes.
CREATE FUNCTION outbox_released_error_code(status text, was_claimed boolean, code text, error text) RETURNS text
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE
        -- Up to schema 42, a message that was stored as a gate had only the error `Kind: detail. Kind: detail`.
        WHEN NOT was_claimed THEN coalesce(code, (
            SELECT string_agg(found.kind[1], ',' ORDER BY found.place)
            FROM regexp_matches(error, '(?:^|\. )(ChangedReplay|ConflictingId|PossibleDuplicate|LateArrival|'
                                       'InvalidContent|InvalidTime|EscapedContent):', 'g')
                WITH ORDINALITY AS found (kind, place)))
        WHEN error ~ '^(TransactionEnded|Crashed):' THEN split_part(error, ':', 1)
        WHEN error LIKE 'handler failed: %' THEN 'handler_failed'
        WHEN error LIKE 'deferred: %' OR error LIKE 'deferred past the maximum age of %' THEN 'deferred'
        WHEN error LIKE 'destination unavailable: %' THEN 'unavailable'
        WHEN status <> 'dead' OR error ~ '^(retries exhausted after |lease expired)' THEN 'failed'
        WHEN error ~ '^((Preflight|Sqs|Sns|Kafka)Rejected:|(SQS cannot take|SQS refused|SNS refused) this message)'
        THEN 'rejected'
        ELSE 'permanent' END
$$;

-- Only unfinished and skipped messages have an error, so the other done ones are not read.
UPDATE outbox AS o
SET error_code = outbox_released_error_code(o.status, o.lease_version > 0, o.error_code, o.last_error)
WHERE o.id = ANY (ARRAY(
        SELECT u.id FROM outbox AS u WHERE u.status IN ('pending', 'processing', 'dead') AND u.last_error IS NOT NULL
        UNION
        SELECT a.name::bigint FROM outbox_audit AS a
        WHERE a.kind = 'message' AND a.action = 'skip' AND a.name ~ '^[0-9]{1,18}$'))
  AND o.last_error IS NOT NULL
  AND o.error_code IS DISTINCT FROM outbox_released_error_code(o.status, o.lease_version > 0, o.error_code, o.last_error);

DROP FUNCTION outbox_released_error_code;

UPDATE outbox AS o
SET expired_leases = counted.expired_leases, crashes = counted.crashes
FROM (VALUES ('the lease expired without a result (dispatcher crash?)', 1, 0),
             ('the lease expired again without a result (dispatcher crash?)', 2, 0),
             ('the process died while only this message''s function was running (1 of 3)', 3, 1),
             ('the process died while only this message''s function was running (2 of 3)', 4, 2),
             ('the process died while only this message''s function was running (3 of 3)', 5, 3))
    AS counted (error, expired_leases, crashes)
WHERE o.status IN ('pending', 'processing', 'dead') AND o.last_error = 'handler failed: ' || counted.error;

-- Dispatchers up to 0.3.0 noted no refusal, but their gates quote it.
INSERT INTO outbox_response (message_id, kind, lease_version)
SELECT o.id, 'refusal', coalesce(a.lease_version, -1)
FROM outbox AS o
JOIN outbox_applied AS a ON a.message_id = o.id
WHERE o.status = 'dead' AND coalesce(a.lease_version, -1) IN (o.lease_version, -1)
  AND o.last_error LIKE '%; response: %' AND o.last_error !~ '^retries exhausted[^;]*HTTP (408|50[234]|52)'
ON CONFLICT DO NOTHING;
