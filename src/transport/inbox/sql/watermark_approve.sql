-- Called by transport::inbox::watermark. Lets the producer of the watermark $1 resume on this server.
-- Locks that watermark, and waits for a dispatcher.
-- Zero rows: its outbox_inbox_key() is not $2, and the function was not called.
SELECT true AS "is_approved!" FROM outbox_approve_watermark($1::text)
WHERE $2::text =
      extract(epoch FROM pg_postmaster_start_time()) || '/' || pg_relation_filepath(to_regclass('outbox_watermark'))
