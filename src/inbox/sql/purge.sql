-- Called by inbox::purge_records. Deletes up to $2 records of each kind, older than 30 days and $1 seconds.
-- Locks the records with SKIP LOCKED, then rows of outbox_received_expired in sorted order.
-- Never zero rows: always one.
SELECT outbox_purge_records(make_interval(secs => $1::double precision), $2::bigint) AS "ended!"
