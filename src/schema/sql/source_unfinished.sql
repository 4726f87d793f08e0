-- Called by schema::source::unfinished. How many messages are unfinished, and the first $1 of them.
-- Locks nothing. It also runs on the schemas of earlier releases.
-- Never zero rows: always one.
WITH unfinished AS MATERIALIZED (
    SELECT o.id FROM outbox AS o WHERE o.status IN ('pending', 'processing', 'dead')
)
SELECT (SELECT count(*) FROM unfinished) AS "messages!",
       ARRAY(SELECT u.id FROM unfinished AS u ORDER BY u.id LIMIT $1::bigint) AS "first_ids!"
