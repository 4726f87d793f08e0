-- Called by inbox::find_received. The messages with the producer's id $1, from the source $2 if given.
-- Locks nothing.
-- Zero rows: none was received, or its record was purged.
--
-- Both a source and an id can have slashes, so each slash of SOURCE/ID may be the one between them.
SELECT found.message_id AS "id!"
FROM string_to_array(concat($2::text, '/', $1::text), '/') AS parts
CROSS JOIN generate_series(1, least(cardinality(parts) - 1, 1000)) AS slash
CROSS JOIN LATERAL (
    SELECT r.message_id
    FROM outbox_received AS r
    WHERE r.producer_id = array_to_string(parts[slash + 1:], '/')
      AND array_to_string(parts[:slash], '/') IN ('', r.source)
    LIMIT 100) AS found
LIMIT 100
