-- This function is for drivers that declare their parameters as text. It is no overload of
-- outbox_enqueue, because grants name that function without its arguments. It runs with the
-- caller's privileges, so it works only for roles that may call outbox_enqueue.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_enqueue_text(
    aggregate_type text,
    aggregate_id   text,
    event_type     text,
    payload        text,
    headers        text        DEFAULT '{}',
    available_at   timestamptz DEFAULT now(),
    ordered        boolean     DEFAULT true
) RETURNS bigint LANGUAGE sql
RETURN outbox_enqueue(aggregate_type, aggregate_id, event_type, payload::jsonb, headers::jsonb, available_at, ordered);

COMMENT ON FUNCTION outbox_enqueue_text IS
    'The same as outbox_enqueue, with payload and headers as text';
