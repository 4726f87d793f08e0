-- A logical copy has the source, the queues and the unsent messages of its original, and only an operator
-- knows which of the two continues. Until then, neither sending nor receiving is safe (P1, P9).
--
-- `own_source` is the source under which the caller sends, and `addresses` are the queues that it uses.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_pause(own_source text DEFAULT NULL, addresses text[] DEFAULT '{}')
RETURNS text LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
DECLARE
    stored outbox_identity;
    inherited text;
BEGIN
    SELECT * INTO stored FROM outbox_identity;
    IF stored.location <> outbox_location() THEN
        -- A database that was never used, such as a test's copy of a template, can harm nobody.
        IF stored.move_expected_until > now()
            OR NOT (EXISTS (SELECT FROM outbox_queue) OR EXISTS (SELECT FROM outbox_received)
                    OR EXISTS (SELECT FROM outbox_received_expired) OR EXISTS (SELECT FROM outbox_purge_bound)
                    OR EXISTS (SELECT FROM outbox AS o WHERE o.lease_version > 0))
        THEN
            RETURN NULL;
        END IF;
        RETURN 'this database was restored, upgraded or copied, so it neither sends nor receives. If it is the '
            'original, run `outbox restore` if it has lost commits, and otherwise `outbox source --keep --reason '
            'TEXT`. If it is a copy, run `outbox source --renew --reason TEXT`';
    END IF;

    IF own_source = stored.original_source THEN
        RETURN 'this database is a copy, but this process has the source of its original: restart it, without '
            '--source or the key `source`';
    END IF;

    SELECT min(q.address) INTO inherited FROM outbox_queue AS q WHERE q.is_inherited AND q.address = ANY (addresses);
    RETURN 'this database is a copy, and ' || inherited || ' belongs to its original: give the copy its own. If '
        'both are meant to use it, as shards are, run `outbox source --keep --share-queues --reason TEXT`';
END
$$;

COMMENT ON FUNCTION outbox_pause IS
    'Why this database neither sends nor receives, or NULL';
