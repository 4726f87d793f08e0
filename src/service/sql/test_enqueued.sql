-- Called by Test::all_enqueued, which fills in the schema. Leaves out what a test has delivered.
-- Locks nothing.
-- Zero rows: nothing was enqueued.
SELECT o.id, o.aggregate_type, o.aggregate_id, o.event_type, o.payload::text, o.headers::text,
       o.created_at
FROM {schema}.outbox AS o
WHERE NOT o.headers ? 'outbox:source'
ORDER BY o.id
