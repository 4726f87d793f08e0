-- Called by inbox::has_records. Whether anything may have been received or applied; needs no privilege.
-- Locks both tables in ACCESS SHARE mode.
-- Never zero rows: always one.
SELECT coalesce(pg_relation_size(to_regclass('outbox_received'))
                + pg_relation_size(to_regclass('outbox_applied')) > 0, false) AS "has_records!"
