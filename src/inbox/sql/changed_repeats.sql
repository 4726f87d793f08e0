-- Called by inbox::external::changed_repeats. Counts the newest $1 bodies' repeats, and lists ten of their events.
-- Locks nothing.
-- Never zero rows: always one.
WITH newest AS MATERIALIZED (
    SELECT p.message_id, p.deliveries FROM outbox_repeat AS p ORDER BY p.message_id DESC LIMIT $1::bigint
)
SELECT (SELECT coalesce(sum(n.deliveries), 0)::bigint FROM newest AS n) AS "repeats!",
       ARRAY(SELECT DISTINCT n.message_id FROM newest AS n ORDER BY 1 DESC LIMIT 10) AS "newest_events!"
