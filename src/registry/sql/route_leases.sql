-- Called by registry::route_leases. The routes of every running dispatcher, and its conflict.
-- Locks nothing.
-- Zero rows: no dispatcher is running.
SELECT d.name AS "key!", d.reported_by AS "dispatcher!", d.routes AS "routes!: Json<RouteTable>",
       d.error AS conflict, d.service,
       coalesce(d.source_queues, array_remove(ARRAY[d.source_queue], NULL)) AS "source_queues!",
       d.webhooks AS "webhooks: Json<RouteTable>",
       d.labels AS "labels: Json<RouteTable>", d.handlers AS "handlers: Json<Vec<HandlerLoad>>"
FROM outbox_destination AS d
WHERE d.kind = 'dispatcher'
  AND d.routes_until > now()
ORDER BY d.name
