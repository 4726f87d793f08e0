-- Called by resend::drop_resend_holds, after lock.sql. Deletes the holds on $1 of the resend $2, or of any.
-- Locks them, and waits for a park.sql that parks under one.
-- Zero rows: they are not held, or by others.
DELETE FROM outbox_hold
WHERE ctid = ANY (ARRAY(
    -- One probe each: the table was probably empty when it was last analyzed.
    SELECT (SELECT h.ctid FROM outbox_hold AS h
            WHERE h.kind = 'aggregate' AND h.name = a.name
              AND h.resend_id = coalesce($2::bigint, h.resend_id))
    FROM unnest($1::text[]) AS a (name)))
