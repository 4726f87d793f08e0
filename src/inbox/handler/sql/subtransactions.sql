-- Called by Group::commit, from PostgreSQL 16 on. How many subtransactions of this transaction have written.
-- Locks nothing, and needs no privilege.
-- Zero rows: the server does not say. The count stops at 64, so a larger one is doubled.
SELECT s.subxact_count * (1 + s.subxact_overflowed::integer)
FROM pg_catalog.pg_stat_get_backend_idset() AS backend (id)
CROSS JOIN LATERAL pg_catalog.pg_stat_get_backend_subxact(backend.id) AS s
WHERE pg_catalog.pg_stat_get_backend_pid(backend.id) = pg_catalog.pg_backend_pid() AND s.subxact_count IS NOT NULL
