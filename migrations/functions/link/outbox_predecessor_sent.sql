-- outbox_follow_links lists the fields of the link. The last two count only if they are well-formed, since a
-- receiver checks no field after the sixth.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_predecessor_sent(link text[], OUT queue text, OUT tried_at timestamptz)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    has_moved CONSTANT boolean := link[3] <> 'topic' AND link[6] = '0' AND link[10] ~ '^[0-9]{1,17}$';
BEGIN
    queue := CASE WHEN has_moved THEN link[9] ELSE link[1] END;
    tried_at := to_timestamp(CASE WHEN has_moved THEN link[10] ELSE link[6] END::bigint / 1000000.0);
END
$$;

COMMENT ON FUNCTION outbox_predecessor_sent IS
    'Internal: the queue through which a link''s predecessor would arrive, and the time of its first try';
