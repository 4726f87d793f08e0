-- Called by without_inbox::late_messages. Up to $2 unresolved entries after $1.
-- Locks nothing.
-- Zero rows: none is unresolved.
SELECT entry, nullif(consumer, '') AS consumer, nullif(source, '') AS source,
       nullif(aggregate_type, '') AS aggregate_type, aggregate_id, id, result, cause, state, received_at
FROM outbox_consumer_late
WHERE (state = 'open' OR state = 'admitted') AND entry > $1
ORDER BY entry
LIMIT $2
