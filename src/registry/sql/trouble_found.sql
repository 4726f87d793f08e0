-- Called by registry::record_outage. A dispatcher ($3) reports that nothing goes to the queue or of the aggregate type ($1, $2), why ($4, $5), and since how many seconds ($6); it counts for $7 seconds, unless it is reported again.
-- Locks that row, and waits for a dispatcher that reports the same just now.
-- Never zero rows: it is written.
INSERT INTO outbox_destination AS d (kind, name, reported_by, trouble, error, since, ends_at)
VALUES ($1::text, $2::text, $3::text, $4::text, $5::text,
        now() - make_interval(secs => $6::double precision), now() + make_interval(secs => $7::double precision))
ON CONFLICT (kind, name) DO UPDATE
SET reported_at = now(),
    reported_by = excluded.reported_by,
    trouble = excluded.trouble,
    error = excluded.error,
    -- another dispatcher may have found it earlier, or this one before it was started anew
    since = CASE WHEN d.ends_at > now() THEN least(d.since, excluded.since) ELSE excluded.since END,
    ends_at = excluded.ends_at
