-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_percent_decode(encoded text) RETURNS text LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF strpos(encoded, '%') = 0 THEN
        RETURN encoded;
    END IF;
    BEGIN
        RETURN (SELECT convert_from(string_agg(
                    CASE WHEN length(p.part[1]) = 3 THEN decode(substr(p.part[1], 2), 'hex')
                         ELSE convert_to(p.part[1], 'UTF8') END, '' ORDER BY p.place), 'UTF8')
                FROM regexp_matches(encoded, '%[0-9A-Fa-f]{2}|.', 'g') WITH ORDINALITY AS p (part, place));
    EXCEPTION WHEN data_exception THEN
        RETURN encoded;
    END;
END
$$;

COMMENT ON FUNCTION outbox_percent_decode IS
    'Internal: returns text that it cannot decode unchanged';
