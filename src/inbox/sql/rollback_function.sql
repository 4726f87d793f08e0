-- Called by inbox::rollback. A temporary function is dropped with its session, and so is its trigger.
-- Locks nothing.
-- Returns no rows.
CREATE FUNCTION pg_temp.outbox_chaos() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    RAISE EXCEPTION 'outbox dev --chaos rolls this delivery back on purpose, and sends it again';
END
$$
