-- Called by operator::unhold. Releases what is held, and keeps a record of it.
-- Locks the row of outbox_hold, and waits for a park.sql that parks under it.
-- Zero rows: it is not held, or not since $5.
WITH released AS (
    DELETE FROM outbox_hold
    WHERE kind = $1::text
      AND name = $2::text
      AND held_at = coalesce($5::timestamptz, held_at)
    RETURNING kind, name, reason, held_by, held_at, resend_id
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    SELECT $3::text, 'unhold', r.kind, r.name, CASE WHEN r.kind = 'aggregate' THEN r.name END, $4::text,
           jsonb_build_object('held', true, 'held_by', r.held_by, 'held_at', r.held_at, 'reason', r.reason), '{"held": false}'
    FROM released AS r
)
SELECT r.resend_id IS NULL AS "was_operators!"
FROM released AS r
