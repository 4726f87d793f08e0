-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_end_restore(since timestamptz) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    UPDATE outbox_restore AS r SET arrives_until = clock_timestamp()
    WHERE r.noted_at >= since AND r.arrives_until > clock_timestamp();
END
$$;

COMMENT ON FUNCTION outbox_end_restore IS
    'Notes that the messages of the restores since this time have all come back';
