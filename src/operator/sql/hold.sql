-- Called by operator::hold. Holds an aggregate, an aggregate type or a queue, and keeps a record of it.
-- Locks the new row of outbox_hold; waits for somebody who holds or releases the same just now.
-- Zero rows: it is held already.
WITH held AS (
    INSERT INTO outbox_hold (kind, name, reason, held_by)
    VALUES ($1::text, $2::text, $3::text, $4::text)
    ON CONFLICT (kind, name) DO NOTHING
    RETURNING kind, name, reason, held_by, held_at
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    SELECT h.held_by, 'hold', h.kind, h.name, CASE WHEN h.kind = 'aggregate' THEN h.name END, h.reason,
           '{"held": false}', '{"held": true}'
    FROM held AS h
)
SELECT h.held_at AS "held_at!"
FROM held AS h
