-- Called by without_inbox::assign_marks. Records whether ($3) the legacy marks cover consumer $1, source $2.
-- Locks the assignment, and the legacy marks that it raises to what the consumer applied without one.
-- Never zero rows: always one.
WITH assigned AS (
    INSERT INTO outbox_consumer_assignments (consumer, source, has_marks) VALUES ($1, $2, $3)
    ON CONFLICT (consumer, source) DO UPDATE SET has_marks = excluded.has_marks
), audited AS (
    INSERT INTO outbox_consumer_audit (acted_by, reason, action, subject)
    VALUES ($4, $5, 'assign', concat(CASE WHEN $3 THEN 'legacy marks' ELSE 'no marks' END,
                                     ' to ', $1::text, ', source ' || nullif($2::text, '')))
)
SELECT count(outbox_consumer_raise_legacy(m.aggregate_id, m.last_id)) AS "raised!"
FROM outbox_consumer_marks AS m
WHERE $3 AND m.consumer = $1 AND m.source IN ($2, '')
  AND m.last_id > coalesce(
      (SELECT c.last_id FROM outbox_consumed AS c WHERE c.aggregate_id = m.aggregate_id), 0)
