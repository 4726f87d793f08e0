-- Called by inspect::verify. The first and the last message there is.
-- Locks nothing.
-- Never zero rows: always one, without ids if the table is empty.
--
-- Not min() and max(): a plan made for an empty table would read the whole index for them.
SELECT (SELECT o.id FROM outbox AS o ORDER BY o.id LIMIT 1) AS first_id,
       (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1) AS last_id
