-- Called by inbox::restores. Notes that the commits since $1 were lost, and that their messages return within $2 seconds.
-- Locks its new row.
-- Never zero rows: the time of the note.
SELECT outbox_begin_restore($1::timestamptz, make_interval(secs => $2::double precision)) AS "noted_at!"
