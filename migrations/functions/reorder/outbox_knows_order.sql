-- In these two cases, a message can be late because of another source, whose ids are unrelated.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_knows_order(aggregate text, late bigint[]) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN 'outbox:unknown' <> ALL (outbox_receive_sources(aggregate))
        AND NOT EXISTS (SELECT FROM outbox AS o WHERE o.id = ANY (late) AND o.headers ? 'outbox:moved-to');
END
$$;

COMMENT ON FUNCTION outbox_knows_order IS
    'Internal: false if the aggregate has a message without a source, or has moved since a late one was sent';
