-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_percent_encode(plain text, also text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT string_agg(
        CASE WHEN c.letter COLLATE "C" ~ '[!-~]' AND strpos('"%' || also, c.letter) = 0 THEN c.letter
             ELSE upper(regexp_replace(encode(convert_to(c.letter, 'UTF8'), 'hex'), '..', '%\&', 'g'))
        END, '' ORDER BY c.place)
    FROM string_to_table(plain, NULL) WITH ORDINALITY AS c (letter, place)
$$;

COMMENT ON FUNCTION outbox_percent_encode IS
    'Internal: for outbox_test_request and the header outbox-cause';
