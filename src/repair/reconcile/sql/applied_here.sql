-- Called by reconcile::written_after. Those of the messages $1 that the outbox's own handler has applied.
-- Locks nothing.
-- Zero rows: all went elsewhere.
SELECT a.message_id AS "id!" FROM outbox_applied AS a WHERE a.message_id = ANY ($1::bigint[]) ORDER BY 1
