-- Called by inbox::discards::discards. The event types that the inbox has discarded, by name.
-- Locks nothing. `outbox_store_discards` bounds the number of types.
-- Zero rows: it has discarded nothing.
SELECT d.event_type, sum(d.messages)::bigint AS "messages!", min(d.first_at) AS "first_at!",
       max(d.last_at) AS "last_at!", bool_or(d.is_acknowledged) AS "is_acknowledged!"
FROM outbox_discard AS d
GROUP BY d.event_type
HAVING sum(d.messages) > 0
ORDER BY d.event_type
