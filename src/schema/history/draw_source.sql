-- Give a new installation a random source. Servers that were started from one machine image have the same
-- location. The audit entry lets a lost row of outbox_identity be restored.
WITH drawn AS (
    UPDATE outbox_identity SET source = right(gen_random_uuid()::text, 12) WHERE one RETURNING source
)
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
SELECT session_user, 'source', 'outbox', 'outbox', 'a new installation', jsonb_build_object(),
       jsonb_build_object('source', source)
FROM drawn;
