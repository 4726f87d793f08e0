-- Called by reconcile::consumers. The consumers of the newest marks; '' is the legacy form.
-- Locks nothing. No index starts with the name, so this is a sample.
-- Zero rows: no consumer has applied a message.
(SELECT m.consumer AS "name!"
 FROM (SELECT k.consumer FROM outbox_consumer_marks AS k ORDER BY k.mark DESC LIMIT 10000) AS m
 WHERE m.consumer <> '')
UNION
SELECT a.consumer FROM outbox_consumer_assignments AS a
UNION
SELECT '' WHERE EXISTS (SELECT FROM outbox_consumed)
            AND NOT EXISTS (SELECT FROM outbox_consumer_assignments AS a WHERE a.has_marks)
ORDER BY 1
LIMIT 20
