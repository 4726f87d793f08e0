-- Called by registry::services::has_backlog. Whether a message is unfinished.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (SELECT FROM outbox AS o WHERE o.status IN ('pending', 'processing', 'dead')) AS "has_backlog!"
