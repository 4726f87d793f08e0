-- Called by registry::renew_route_lease. Dispatcher $2 leases the routes $3 under the key $1 for $5 s.
-- Locks that row, which no other dispatcher writes, and the period of its source $6, SKIP LOCKED.
-- Never zero rows: it is written. $4 explains a route conflict, for operators.
-- Beside receivers, $7 has their queues and $8 the webhooks. $9 names the destinations as holds do.
-- $10 is the load of its handlers, and $11 the Rust service that handles an inbox. The trigger
-- outbox_record_routes then locks the record of consumers. Only 0.9.0 reads knows_debts.
WITH current_period AS MATERIALIZED (
    -- A period continues over a restart, unless another source was used in between.
    SELECT max(p.started_at) AS started_at
    FROM outbox_source_period AS p
    WHERE p.source = $6::text
      AND p.ends_at >= least(now(), (SELECT max(l.ends_at) FROM outbox_source_period AS l))
), extended AS (
    UPDATE outbox_source_period AS p
    SET ends_at = greatest(p.ends_at, now() + make_interval(secs => $5::double precision))
    WHERE (p.source, p.started_at) = (
        SELECT own.source, own.started_at FROM outbox_source_period AS own
        WHERE own.source = $6 AND own.started_at = (TABLE current_period)
        FOR UPDATE SKIP LOCKED)
), started AS (
    INSERT INTO outbox_source_period (source, ends_at)
    SELECT $6, now() + make_interval(secs => $5)
    WHERE $6 IS NOT NULL AND (TABLE current_period) IS NULL
    ON CONFLICT DO NOTHING
)
INSERT INTO outbox_destination (kind, name, reported_by, routes, error, routes_until,
                                source_queue, source_queues, webhooks, labels, handlers, knows_debts, service)
VALUES ('dispatcher', $1::text, $2::text, $3::jsonb, $4::text,
        now() + make_interval(secs => $5::double precision),
        ($7::text[])[1], $7, $8::jsonb, $9::jsonb, $10::jsonb, true, $11::text)
ON CONFLICT (kind, name) DO UPDATE
SET reported_at = now(),
    routes = excluded.routes,
    error = excluded.error,
    handlers = excluded.handlers,
    routes_until = excluded.routes_until
