-- This function enqueues a row, as a gate if it cannot be sent. The expressions are the first eight
-- arguments of outbox_enqueue_or_gate, and then whether the row is to be forwarded.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_adopt_row(source regclass, written text, expressions text[]) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    parts text[];
    problem text;
BEGIN
    SELECT m.parts, m.problem INTO parts, problem
    FROM outbox_adopt_map(source, written, expressions) AS m;
    IF parts[9] = 'false' THEN
        RETURN NULL;
    END IF;
    IF problem IS NOT NULL THEN
        problem := format('the mapping of %s failed (%s), so the whole row was kept', source, problem);
        parts[4] := coalesce((outbox_adopt_map(source, written, '{to_json(r.*)}')).parts[1], written);
    END IF;
    RETURN outbox_enqueue_or_gate(
        parts[1], parts[2], parts[3], parts[4], coalesce(parts[5], '{}'),
        coalesce(parts[6]::timestamptz, now()), coalesce(parts[7]::boolean, true),
        parts[8]::boolean, problem);
END
$$;
