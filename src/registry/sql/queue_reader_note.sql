-- Called by registry::readers. At the time $5, the inbox $2 waited behind the queue $1 at $3, unless $4 says why not.
-- Locks that row, and waits.
-- Zero rows: another replica has looked later.
--
-- `waits_since` and `waits_until` outlast an obstacle, since they also say when runs may have been sent.
INSERT INTO outbox_queue_reader AS r (queue, inbox, address, obstacle, checked_at, waits_since, waits_until)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::timestamptz,
        CASE WHEN $4 IS NULL THEN $5 END,
        CASE WHEN $4 IS NULL THEN $5 + make_interval(secs => $6::double precision) END)
ON CONFLICT (queue, inbox) DO UPDATE
SET address = excluded.address, obstacle = excluded.obstacle, checked_at = excluded.checked_at,
    waits_since = coalesce(r.waits_since, excluded.waits_since),
    waits_until = coalesce(excluded.waits_until, r.waits_until)
WHERE r.checked_at <= excluded.checked_at OR r.checked_at > now()
