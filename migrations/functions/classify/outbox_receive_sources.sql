-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_receive_sources(aggregate text) RETURNS text[] LANGUAGE plpgsql AS $$
BEGIN
    -- One probe for each source, however many records the aggregate has.
    RETURN ARRAY(
        WITH RECURSIVE found (source) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT r.source FROM outbox_received AS r
                    WHERE r.aggregate_id = aggregate AND r.source > f.source
                    ORDER BY r.source LIMIT 1)
            FROM found AS f WHERE f.source IS NOT NULL
        )
        SELECT f.source FROM found AS f WHERE f.source <> ''
        UNION
        SELECT e.source FROM outbox_received_expired AS e WHERE e.aggregate_id = aggregate);
END
$$;

COMMENT ON FUNCTION outbox_receive_sources IS
    'The sources that have written about an aggregate';
