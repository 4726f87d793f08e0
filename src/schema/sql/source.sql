-- Called by schema::identity. The stored source, and whether the outbox has moved since it was set.
-- Locks nothing.
-- Never zero rows: always one. Without a stored row, the source that `migrate` would store.
SELECT coalesce(i.source, here.location) AS "source!",
       coalesce(i.location <> here.location, false) AS "has_moved!"
FROM outbox_location() AS here (location)
LEFT JOIN outbox_identity AS i ON i.one
