-- This function takes the order guards for the rows of an adopted table.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_adopt_lock(aggregate_ids text[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    application CONSTANT name := current_setting('application_name');
    setting text;
BEGIN
    INSERT INTO outbox_guard (aggregate_id)
    SELECT sorted.id
    FROM (SELECT DISTINCT a.id COLLATE "C" AS id
          FROM unnest(aggregate_ids) AS a (id)
          WHERE octet_length(a.id) BETWEEN 1 AND 512
          ORDER BY 1
          OFFSET 0) AS sorted
    WHERE set_config('application_name',
                     ('guard: ' || sorted.id || ' | ' || application::text)::name, true) IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    setting := set_config('application_name', application, true);
END
$$;
