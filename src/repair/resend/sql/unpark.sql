-- Called by resend::release_resend_holds and release_move_holds, after a hold ends. The heads of the aggregates $1 become ready.
-- Locks them FOR UPDATE SKIP LOCKED; the sweep finds one that was skipped.
-- Zero rows: no live message waits.
UPDATE outbox AS o SET parked = false, available_at = greatest(o.available_at, now())
WHERE o.id = ANY (ARRAY(
    SELECT own.id FROM unnest($1::text[]) AS a (name) CROSS JOIN LATERAL (
        SELECT l.id, l.status FROM outbox AS l
        WHERE l.id = (SELECT h.id FROM outbox AS h
                      WHERE (h.aggregate_id, h.id) > (a.name, 0::bigint)
                        AND (h.aggregate_id, h.id) <= (a.name, 9223372036854775807::bigint)
                        AND h.status IN ('pending', 'processing', 'dead')
                      ORDER BY h.aggregate_id, h.id LIMIT 1)
        LIMIT 1 FOR UPDATE SKIP LOCKED) AS own
    WHERE own.status = 'pending'))
