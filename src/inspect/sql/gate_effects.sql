-- Called by inspect::gate_kinds. Whether each of the dead messages $1 of an inbox was applied.
-- Locks nothing.
-- Never zero rows: one for each id.
SELECT e.message_id AS "id!", e.effect AS "effect!: Effect" FROM outbox_effects($1::bigint[]) AS e
