-- A restore takes back a message's record together with its effects, so it is handled again (P11). If
-- a handler enqueued the message, it may be a replay with a new id, and is known by its own cause.
-- outbox_record_cause describes the header.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_own_identity(id bigint, cause_header text) RETURNS jsonb
LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN split_part(cause_header, ';', 5) = id::text
                THEN jsonb_build_array(split_part(cause_header, ';', 2), split_part(cause_header, ';', 3)) END
$$;

COMMENT ON FUNCTION outbox_own_identity IS
    'Internal: what a replay keeps of a message that an outbox''s own handler applies; NULL without a cause';
