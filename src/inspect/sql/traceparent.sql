-- Called by inspect::traceparent. The trace context of the message $1, cut to its standard length.
-- Locks nothing.
-- Zero rows: no such message.
SELECT left(o.headers ->> 'traceparent', 55) AS traceparent
FROM outbox AS o
WHERE o.id = $1::bigint
