-- Called by reconcile::source_since. When the source $1 replaced another one.
-- Locks nothing.
-- Never zero rows: always one, which is NULL if it has replaced none.
SELECT outbox_source_since($1::text) AS "since?"
