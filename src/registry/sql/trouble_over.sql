-- Called by registry::end_outage. A dispatcher ($3) reports that messages go to the queue, or of the aggregate type, $2 again ($1 is its kind).
-- Locks that row, and waits for a dispatcher that reports something of the same just now.
-- Zero rows: nothing was reported of it.
UPDATE outbox_destination
SET reported_at = now(),
    reported_by = $3::text,
    trouble = NULL,
    error = NULL,
    since = NULL,
    ends_at = NULL
WHERE kind = $1::text
  AND name = $2::text
