-- This function evaluates expressions on a row of `source`, given as text. One that fails yields NULL.
-- Nothing is written inside an EXCEPTION block, so no subtransaction takes a transaction id.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_adopt_map(source regclass, written text, expressions text[],
                                 OUT parts text[], OUT problem text)
LANGUAGE plpgsql AS $$
DECLARE
    expression text;
BEGIN
    EXECUTE format('SELECT ARRAY[(%s)::text] FROM unnest(ARRAY[$1::%s]) AS r',
                   array_to_string(expressions, ')::text, ('), source)
    INTO parts USING written;
EXCEPTION WHEN transaction_rollback THEN
    RAISE;
WHEN OTHERS OR assert_failure THEN
    -- Other errors can quote the row's content.
    problem := CASE left(SQLSTATE, 2)
        WHEN '42' THEN SQLERRM
        WHEN '22' THEN regexp_replace(SQLERRM, '["«»:].*', '...')
        ELSE 'SQLSTATE ' || SQLSTATE END;
    IF cardinality(expressions) > 1 THEN
        FOREACH expression IN ARRAY expressions LOOP
            parts := parts || (outbox_adopt_map(source, written, ARRAY[expression])).parts[1];
        END LOOP;
    END IF;
END
$$;
