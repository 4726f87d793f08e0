-- Called by reconcile::filters. Those of a topic's messages ($2 to $6) of source $1 that are awaited, or of a known type.
-- Locks nothing.
-- Zero rows: a subscription's filter may have excluded each of them.
--
-- A stream is spelled as in outbox_stream, which only the owner may call.
SELECT m.id AS "id!"
FROM unnest($2::bigint[], $3::text[], $4::text[], $5::text[], $6::timestamptz[])
    AS m (id, aggregate_id, aggregate_type, event_type, tried_at)
WHERE EXISTS (SELECT FROM outbox_absent AS a
              WHERE a.aggregate_id = m.aggregate_id AND a.source = $1::text AND a.outbox_id = m.id
                AND a.state = 'awaited')
   OR EXISTS (SELECT FROM outbox_reading AS r
              WHERE r.stream = left($1 || ' ' || m.aggregate_type || ' ' || m.event_type, 400)
                AND r.since <= m.tried_at)
