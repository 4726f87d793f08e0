-- Execute: operator
CREATE OR REPLACE FUNCTION outbox_recover() RETURNS bigint LANGUAGE plpgsql SECURITY DEFINER AS $$
BEGIN
    RETURN outbox_advance_ids(true);
END
$$;

COMMENT ON FUNCTION outbox_recover IS
    'Makes message ids jump ahead of all that were ever used, also of those that a restore has lost; returns the next one. Safe to repeat';
