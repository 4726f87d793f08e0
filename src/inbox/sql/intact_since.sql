-- Called by inbox::restores. The time since which the inbox cannot have lost a commit.
-- Locks nothing.
-- Never zero rows: always one.
SELECT outbox_intact_since() AS "since!"
