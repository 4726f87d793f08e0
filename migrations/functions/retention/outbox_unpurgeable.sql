-- Execute: public
CREATE OR REPLACE FUNCTION outbox_unpurgeable(ids bigint[]) RETURNS bigint[] LANGUAGE plpgsql AS $$
BEGIN
    IF pg_relation_size('outbox_received') = 0 THEN
        RETURN NULL;
    END IF;
    RETURN outbox_unapplied(ids);
END
$$;

COMMENT ON FUNCTION outbox_unpurgeable IS
    'Calls outbox_unapplied only in an inbox, so that purging an outbox needs no further privilege';
