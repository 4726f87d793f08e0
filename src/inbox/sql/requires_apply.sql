-- Called by inbox::requires_apply. Whether the inbox has the trigger outbox_require_apply.
-- Locks nothing.
-- Never zero rows: always one.
SELECT outbox_requires_apply() AS "is_required!"
