-- Called by registry::readers. How many skipped messages an inbox has yet to learn of.
-- Locks nothing.
-- Never zero rows: always one.
SELECT count(*) AS "count!" FROM outbox_skip_notice
