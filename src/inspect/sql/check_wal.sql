-- Called by inspect::checks. Whether the outbox is large, and full-page images are not compressed.
-- Locks nothing.
-- Zero rows: it is small, they are compressed, or the server writes none.
SELECT coalesce((SELECT m.name FROM unnest(ARRAY['zstd', 'lz4']) WITH ORDINALITY AS m (name, place)
                 WHERE m.name = ANY (s.enumvals) ORDER BY m.place LIMIT 1), 'pglz') AS "method!"
FROM pg_class AS c
JOIN pg_settings AS s ON s.name = 'wal_compression' AND s.setting = 'off'
WHERE c.oid = to_regclass('outbox') AND c.reltuples >= 1000000
  AND current_setting('full_page_writes') = 'on'
