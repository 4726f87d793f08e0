-- Called by consumers::standing. Whether dispatcher $2 has the turn at consumer $1, which it takes for $3 s.
-- Locks that row if the turn is free or half over, and waits for whoever changes it just now.
-- Never zero rows: always one.
WITH taken AS (
    UPDATE outbox_direct_consumer
    SET turn_of = $2::text, turn_until = now() + make_interval(secs => $3::double precision)
    WHERE id = $1::integer
      AND (turn_until >= now() + make_interval(
               secs => CASE WHEN turn_of = $2::text THEN $3::double precision / 2 ELSE 0 END)) IS NOT TRUE
    RETURNING id
)
SELECT EXISTS (
    SELECT FROM taken
    UNION ALL
    SELECT FROM outbox_direct_consumer AS c WHERE c.id = $1 AND c.turn_of = $2 AND c.turn_until > now()) AS "is_ours!"
