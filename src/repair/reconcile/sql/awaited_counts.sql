-- Called by reconcile::absent. How many messages of each source the inbox has awaited since $1 or longer.
-- Locks nothing.
-- Zero rows: it waits for nothing.
SELECT a.source, count(*) AS "messages!"
FROM outbox_absent AS a
WHERE a.state = 'awaited' AND a.noted_at <= coalesce($1::timestamptz, 'infinity')
GROUP BY a.source
