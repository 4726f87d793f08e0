-- Called by inspect::surroundings::location. A hash of the cluster, the database and the table.
-- Locks nothing.
-- Never zero rows: always one.
SELECT outbox_location() AS "location!"
