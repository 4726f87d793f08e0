-- Called by resend::has_resends. Whether a resend may exist; needs no privilege.
-- Locks the table in ACCESS SHARE mode.
-- Never zero rows: always one.
SELECT coalesce(pg_relation_size(to_regclass('outbox_resend')) > 0, false) AS "any!"
