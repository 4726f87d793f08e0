-- Up to schema 52, an inbox took the attribute outbox-link for a header, so such a record's digest includes it.
-- The link can differ between two copies. The first one's is known for as long as its message is retained.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_had_link_digested(message outbox_incoming, known outbox_received) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    link CONSTANT text := coalesce(
        (SELECT o.headers ->> 'outbox-link' FROM outbox AS o WHERE o.id = known.message_id),
        substr(message.link, strpos(message.link, ' ') + 1));
    attributes jsonb;
BEGIN
    IF link IS NULL THEN
        RETURN false;
    END IF;

    attributes := message.headers
        - '{traceparent,tracestate,Replayed,outbox:body,outbox:source,outbox:id,outbox:time,outbox:moved-to}'::text[]
        || jsonb_strip_nulls(jsonb_build_object(
            'outbox-link', link, 'aggregate-type', message.aggregate_type, 'event-type', message.event_type,
            'created-at', CASE WHEN split_part(link, ' ', 3) = '-' THEN message.headers -> 'outbox:time' END));
    RETURN known.digest = sha256(convert_to(attributes::text || (message.payload #>> '{}'), getdatabaseencoding()));
END
$$;

COMMENT ON FUNCTION outbox_had_link_digested IS
    'Internal: whether an older schema has recorded this very message, with its link in the digest';
