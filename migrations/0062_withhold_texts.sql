-- Takes handlers' texts out of the errors that are stored already, and the secrets of URLs out of all. It is a
-- migration of its own, so that no producer waits for it.

-- For new errors, src/model/url_secrets.rs does this.
CREATE FUNCTION outbox_without_url_secrets(error text) RETURNS text LANGUAGE sql IMMUTABLE AS $$
    SELECT regexp_replace(regexp_replace(error, '(:\\?/\\?/)[^/\s"''`<>]*@', '\1***@', 'g'),
                          '(/[^?\s"''`<>]*\?)[^\s"''`<>]*[^]\s"''`<>)},.;:\\]', '\1***', 'g')
$$;

-- Only unfinished and skipped messages have an error, so the other done ones are not read. The own part of an
-- error that will be retried stays, since the trigger outbox_record_failure would take its change for a result.
WITH erring AS MATERIALIZED (
    SELECT o.id, o.last_error, split.text,
           CASE WHEN o.status IN ('dead', 'done') THEN outbox_without_url_secrets(split.withheld)
                ELSE split.withheld END AS withheld
    FROM outbox AS o CROSS JOIN LATERAL outbox_split_error(o.last_error) AS split
    WHERE o.id = ANY (ARRAY(
        SELECT u.id FROM outbox AS u WHERE u.status IN ('pending', 'processing', 'dead') AND u.last_error IS NOT NULL
        UNION
        SELECT a.name::bigint FROM outbox_audit AS a
        WHERE a.kind = 'message' AND a.action = 'skip' AND a.name ~ '^[0-9]{1,18}$'))
), changed AS (
    UPDATE outbox AS o SET last_error = e.withheld
    FROM erring AS e
    WHERE o.id = e.id AND o.last_error = e.last_error AND e.withheld <> e.last_error
    RETURNING o.id, e.text
)
INSERT INTO outbox_failure_text (message_id, number, text)
SELECT c.id, outbox_failed_tries(c.id), outbox_without_url_secrets(c.text) FROM changed AS c WHERE c.text IS NOT NULL
ON CONFLICT DO NOTHING;

INSERT INTO outbox_failure_text (message_id, number, text)
SELECT f.message_id, f.number, outbox_without_url_secrets(split.text)
FROM outbox_failure AS f CROSS JOIN LATERAL outbox_split_error(f.error) AS split
WHERE split.text IS NOT NULL
ON CONFLICT DO NOTHING;

UPDATE outbox_failure SET error = outbox_without_url_secrets((outbox_split_error(error)).withheld)
WHERE error <> outbox_without_url_secrets((outbox_split_error(error)).withheld);

-- The audit log outlives its messages, so it keeps no text at all. Its trigger allows only the removal of an error.
DO $$
DECLARE
    entries CONSTANT bigint[] := ARRAY(
        SELECT a.id FROM outbox_audit AS a
        WHERE a.before ->> 'last_error'
              <> outbox_without_url_secrets((outbox_split_error(a.before ->> 'last_error')).withheld));
BEGIN
    IF entries <> '{}' THEN
        ALTER TABLE outbox_audit DISABLE TRIGGER outbox_audit_is_unchanged;
        UPDATE outbox_audit AS a
        SET before = a.before || jsonb_build_object(
            'last_error', outbox_without_url_secrets((outbox_split_error(a.before ->> 'last_error')).withheld))
        WHERE a.id = ANY (entries);
        ALTER TABLE outbox_audit ENABLE TRIGGER outbox_audit_is_unchanged;
    END IF;
END
$$;

DROP FUNCTION outbox_without_url_secrets;
