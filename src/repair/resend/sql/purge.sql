-- Called by resend::purge_resends. Deletes up to $2 items of resends that ended over $1 seconds ago.
-- Locks them FOR UPDATE SKIP LOCKED.
-- Never zero rows: always one.
SELECT outbox_purge_resends(make_interval(secs => $1::double precision), $2::bigint) AS "ended!"
