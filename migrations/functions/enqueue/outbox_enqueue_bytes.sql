-- A binary body is a text body in Base64, with its content type in the header outbox-binary.
-- A body cannot be empty, so zero bytes are one line break.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_enqueue_bytes(
    aggregate_type text, aggregate_id text, event_type text, body bytea,
    content_type text DEFAULT 'application/octet-stream', headers text DEFAULT '{}',
    available_at timestamptz DEFAULT now(), ordered boolean DEFAULT true)
RETURNS bigint LANGUAGE sql
RETURN outbox_enqueue(
    aggregate_type, aggregate_id, event_type,
    to_jsonb(CASE WHEN body = '' THEN E'\n' ELSE translate(encode(body, 'base64'), E'\n', '') END),
    headers::jsonb || jsonb_build_object('outbox:body', 'text',
                                         'outbox-binary', coalesce(content_type, '')),
    available_at, ordered);

COMMENT ON FUNCTION outbox_enqueue_bytes IS
    'The same as outbox_enqueue_text, with a binary body';
