-- Called by schema::identity. The stored source, and whether the outbox has moved since it was set.
-- Locks nothing.
-- Never zero rows: always one. Without a stored row, the source is the location.
SELECT coalesce(i.source, here.location) AS "source!",
       coalesce(i.location <> here.location, false) AS "has_moved!",
       i.source IS NULL AND to_regproc('outbox_audited_source') IS NOT NULL AS "is_in_audit_log!"
FROM outbox_location() AS here (location)
LEFT JOIN outbox_identity AS i ON i.one
