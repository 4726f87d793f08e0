-- Called by restore::senders. Up to $1 sources from which this inbox has ever received, by name.
-- Locks nothing. Reads every record, since no index begins with the source.
-- Zero rows: it has received nothing.
SELECT s.source AS "source!", bool_or(s.is_outbox) AS "is_outbox!",
       EXISTS (SELECT FROM outbox_position AS p WHERE p.source = s.source) AS "has_position!"
FROM (SELECT r.source, r.outbox_id IS NOT NULL AS is_outbox FROM outbox_received AS r
      UNION ALL
      SELECT e.source, true FROM outbox_received_expired AS e) AS s
-- A redriven message has lost its source.
WHERE s.source <> 'outbox:unknown'
GROUP BY s.source
ORDER BY s.source
LIMIT $1::bigint
