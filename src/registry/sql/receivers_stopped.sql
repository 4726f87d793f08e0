-- Called by registry::receivers. Whether this inbox has had a receiver within the last $1 seconds, and has none now.
-- Locks nothing.
-- Zero rows: a test cleaner has deleted its identity.
--
-- A producer reads this from its consumer, whose schema may be too old to have the column.
SELECT ((to_jsonb(i) ->> 'had_receivers_at')::timestamptz > now() - make_interval(secs => $1::double precision)) IS TRUE
       AND NOT EXISTS (SELECT FROM outbox_destination AS d
                       WHERE d.kind = 'dispatcher' AND d.routes_until > now() AND d.source_queue IS NOT NULL)
           AS "have_stopped!"
FROM outbox_identity AS i
