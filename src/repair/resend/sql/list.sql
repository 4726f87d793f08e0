-- Called by resend::read_resends. The resend $1, or up to 100: unfinished ones, then the newest.
-- Locks nothing.
-- Zero rows: there is none.
SELECT r.id AS "id!", r.state AS "state!", r.queue_url, r.queue, r.source, r.holds AS "holds!",
       r.rate AS "rate!", r.reason AS "reason!", r.started_by AS "started_by!",
       r.started_at AS "started_at!", r.finished_at, r.purged_before,
       CASE WHEN r.state = 'running' AND r.lease_until > now() THEN r.lease_until END AS lease_until,
       r.selected AS "selected!", r.resent AS "resent!", r.purged AS "purged!",
       r.erased AS "erased!", r.unsendable AS "unsendable!"
FROM outbox_resend AS r
WHERE r.state <> 'draft' AND coalesce(r.id = $1::bigint, true)
ORDER BY r.state <> 'running', r.id DESC
LIMIT 100
