-- Purging needs a further privilege only in an inbox, or while a consumer is behind.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_unpurgeable(ids bigint[]) RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    kept bigint[];
BEGIN
    IF pg_relation_size('outbox_received') > 0 THEN
        kept := outbox_unapplied(ids);
    END IF;
    IF pg_relation_size('outbox_unhandled') > 0 THEN
        kept := kept || outbox_unhandled_among(ids);
    END IF;
    IF EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.behind_since IS NOT NULL) THEN
        kept := kept || ARRAY(SELECT DISTINCT o.message_id FROM outbox_owed(ids) AS o);
    END IF;
    RETURN kept;
END
$$;

COMMENT ON FUNCTION outbox_unpurgeable IS
    'Those of these done messages that no handler has applied (P10), or that an inbox is owed (P12)';
