-- Called by Service::run. Whether `outbox dev` has created this database for a service of its file.
-- Locks nothing.
-- Never zero rows: always one.
SELECT current_setting('outbox.dev', true) IS NOT DISTINCT FROM 'on' AS "is_dev!"
