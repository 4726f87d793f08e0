-- Called by Survey::step. Raises the horizon: from now on, an INSERT below it is recorded in outbox_reopened.
-- Locks an advisory lock of this outbox if it is free, then obsolete rows of outbox_reopened.
-- Never zero rows: always one.
SELECT outbox_raise_horizon() AS "id!", pg_postmaster_start_time() AS "server!", now() AS "at!"
