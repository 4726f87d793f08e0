-- Called by schema::waits_for_predecessors. Whether an inbox waits for a predecessor that it lacks.
-- Locks nothing.
-- Never zero rows: always one.
SELECT coalesce(bool_and(i.waits_for_predecessors), true) AS "is_waiting!" FROM outbox_identity AS i
