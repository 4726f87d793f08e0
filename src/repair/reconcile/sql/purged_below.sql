-- Called by reconcile::purged_below. Upper bounds of the id and done_at of purged messages.
-- Locks nothing.
-- Zero rows: no message was ever purged.
SELECT max(b.last_id) AS "id!", max(b.done_before) AS "done_at!" FROM outbox_purge_bound AS b HAVING count(*) > 0
