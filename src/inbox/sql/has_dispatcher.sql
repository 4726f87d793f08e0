-- Called by inbox::has_dispatcher. Whether any route lease is current. An inbox's receiver role may read these columns.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (SELECT FROM outbox_destination AS d
               WHERE d.kind = 'dispatcher' AND d.routes_until > now()) AS "has_dispatcher!"
