-- A consumer knows a message by the source that it was sent under, so it cannot have an earlier one under this name.
-- The audit log says when the name was first stored. Dispatchers may have used it before that, through `--source`.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_source_since(source_name text) RETURNS timestamptz
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    stored outbox_audit;
    since timestamptz;
BEGIN
    PERFORM outbox_check_reader();

    SELECT a.* INTO stored
    FROM outbox_audit AS a
    WHERE a.kind = 'outbox' AND a.name = 'outbox' AND a.action = 'source'
      AND a.after ->> 'source' = source_name AND a.before ->> 'source' IS DISTINCT FROM source_name
    -- Plain `a.id` could select a scan of the primary key.
    ORDER BY a.id + 0
    LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;

    since := least(stored.answered_at,
                   (SELECT min(p.started_at) FROM outbox_source_period AS p WHERE p.source = source_name));
    IF stored.after ? 'is_copy' OR EXISTS (SELECT FROM outbox_source_period AS p WHERE p.started_at < since) THEN
        RETURN since;
    END IF;
    RETURN NULL;
END
$$;

COMMENT ON FUNCTION outbox_source_since IS
    'Internal: when this source replaced another one. NULL if no message is known to have been sent under another';
