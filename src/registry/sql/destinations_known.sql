-- Called by registry::record_names. A dispatcher ($3) reports where it sends messages: queues, and aggregate types with a route, by their kinds $1 and names $2.
-- Locks these rows by kind and name, and waits for dispatchers that report the same just now.
-- Never zero rows, unless it knows of none beforehand.
INSERT INTO outbox_destination AS d (kind, name, reported_by)
SELECT k.kind, k.name, $3::text
FROM (SELECT DISTINCT u.kind COLLATE "C" AS kind, u.name COLLATE "C" AS name
      FROM unnest($1::text[], $2::text[]) AS u (kind, name)) AS k
ORDER BY k.kind, k.name
ON CONFLICT (kind, name) DO UPDATE
SET reported_at = now(),
    -- A destination that only `outbox dev` ($4) has had is now a real one.
    reported_by = CASE WHEN d.reported_by = $4::text THEN excluded.reported_by ELSE d.reported_by END
