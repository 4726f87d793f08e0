-- Called by Store::audit. Answers by people, newest first, with ids below $1, at most $2; of the message $3 or of the aggregate $4 alone where these are given.
-- Locks nothing.
-- Zero rows: nothing of that was answered, or the last page was read.
SELECT a.id AS "id!",
       a.answered_at AS "answered_at!",
       a.answered_by AS "answered_by!",
       a.login,
       a.action AS "action!",
       a.kind AS "kind!",
       a.name AS "name!",
       a.aggregate_id,
       a.reason,
       a.before AS "before!",
       a.after AS "after!"
FROM outbox_audit AS a
WHERE a.id < $1::bigint
  AND ($3::text IS NULL OR (a.kind = 'message' AND a.name = $3::text))
  AND ($4::text IS NULL OR a.aggregate_id = $4::text)
ORDER BY a.id DESC
LIMIT $2::bigint
