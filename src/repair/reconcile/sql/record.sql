-- Called by reconcile::record. Stores the result for the consumer $1; the next one is due in $2 seconds.
-- Locks expired results, then that consumer's, and waits.
-- Never zero rows: always one.
SELECT FROM outbox_record_reconciliation($1::text, make_interval(secs => $2::double precision), $3::bigint, $4::bigint)
