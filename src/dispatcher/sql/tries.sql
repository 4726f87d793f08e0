-- Called by claim::statements. The earlier tries of the messages $1, which were stored at the times $2.
-- Locks nothing.
-- Zero rows: nothing suggests that any of them was tried; the usual case.
--
-- A restore can have lost every trace of a try. outbox_begin_call decides whether it has.
SELECT m.id AS "id!", coalesce(failure.number, 0) AS "failed_tries!"
FROM unnest($1::bigint[], $2::timestamptz[]) AS m (id, created_at)
LEFT JOIN LATERAL (
    SELECT f.number FROM outbox_failure AS f WHERE f.message_id = m.id ORDER BY f.number DESC LIMIT 1) AS failure ON true
WHERE failure.number IS NOT NULL
   OR (SELECT true FROM outbox_call AS c WHERE c.message_id = m.id LIMIT 1)
   OR m.created_at <= (SELECT max(r.arrives_until) FROM outbox_restore AS r)
