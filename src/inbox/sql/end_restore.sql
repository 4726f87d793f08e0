-- Called by inbox::restores. Notes that the messages of the restores since $1 have all come back.
-- Locks those rows of outbox_restore, and waits.
-- Never zero rows: always one.
SELECT true AS "is_ended!" FROM outbox_end_restore($1::timestamptz)
