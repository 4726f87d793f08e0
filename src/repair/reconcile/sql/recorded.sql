-- Called by reconcile::recorded. The last scheduled result of up to 20 consumers, differences first.
-- Locks nothing.
-- Zero rows: no reconciliation is scheduled, or all stopped a week ago.
SELECT r.consumer, r.finished_at, r.next_at, r.compared, r.differences
FROM outbox_reconciliation AS r
WHERE r.next_at >= now() - interval '7 days'
ORDER BY r.differences DESC, r.consumer
LIMIT 20
