-- Called by the demo's final check.
-- Locks nothing.
-- Always returns one row.
SELECT count(*) AS entries,
       count(DISTINCT message_id) AS messages,
       count(DISTINCT transaction_id) AS transactions,
       count(*) FILTER (WHERE seq < previous) AS out_of_order,
       (SELECT sum(amount_cents) FROM orders)::bigint AS ordered_cents,
       coalesce(sum(cents) FILTER (WHERE event_type = 'PaymentCaptured'), 0)::bigint AS captured_cents,
       coalesce(sum(cents) FILTER (WHERE event_type = 'MerchantCredited'), 0)::bigint AS credited_cents
FROM (SELECT *, xmin::text AS transaction_id, lag(seq) OVER (PARTITION BY aggregate_id ORDER BY entry) AS previous
      FROM ledger) AS l
