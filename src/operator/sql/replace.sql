-- Called by operator::replacement. Applies the changes $3 to the blocked message $1 at lease version $2.
-- Locks the guard of a new aggregate, then the messages in id order, and waits; nothing if $6 (dry run).
-- Never zero rows: always one. Without ids and without a problem, the message changed concurrently.
SELECT r.repaired AS "repaired!", r.problem
FROM outbox_repair($1::bigint, $2::bigint, $3::jsonb, $4::text, $5::text, $6::boolean) AS r
