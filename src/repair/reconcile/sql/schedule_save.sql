-- Called by reconcile::save. Stores the progress $3 of schedule $1, if its lease version is still $2.
-- Locks that schedule, and waits.
-- Never zero rows: always one, which is false if the lease was lost.
SELECT outbox_save_schedule($1::text, $2::bigint, $3::jsonb) AS "is_saved!"
