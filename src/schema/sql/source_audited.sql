-- Called by schema::identity. The source of an outbox that has lost its row of outbox_identity.
-- Locks nothing.
-- Never zero rows: always one.
SELECT outbox_audited_source() AS "source!"
