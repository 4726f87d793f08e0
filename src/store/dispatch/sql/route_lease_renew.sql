-- Called by Store::renew_route_lease. Dispatcher $2 leases the routes $3 under the key $1 for $5 s.
-- Locks that row, which no other dispatcher writes.
-- Never zero rows: it is written. $4 explains a route conflict, for operators.
INSERT INTO outbox_destination (kind, name, reported_by, routes, error, routes_until)
VALUES ('dispatcher', $1::text, $2::text, $3::jsonb, $4::text,
        now() + make_interval(secs => $5::double precision))
ON CONFLICT (kind, name) DO UPDATE
SET reported_at = now(),
    routes = excluded.routes,
    error = excluded.error,
    routes_until = excluded.routes_until
