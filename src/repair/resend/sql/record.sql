-- Called by ResendLease::mark, after renew.sql. Stores results $3 and copies $4 of the items $2 of $1.
-- Locks the items.
-- Zero rows: one of them was not pending, and the caller rolls back.
WITH marked AS (
    UPDATE outbox_resend_item AS i
    SET result = ($3::text[])[array_position($2::bigint[], i.message_id)],
        copy_id = ($4::bigint[])[array_position($2, i.message_id)], finished_at = now()
    WHERE i.message_id = ANY ($2) AND i.resend_id = $1::bigint AND i.result = 'pending'
    RETURNING i.result
)
UPDATE outbox_resend AS r
SET resent = r.resent + (SELECT count(*) FROM marked WHERE result = 'resent'),
    purged = r.purged + (SELECT count(*) FROM marked WHERE result = 'purged'),
    erased = r.erased + (SELECT count(*) FROM marked WHERE result = 'erased'),
    unsendable = r.unsendable + (SELECT count(*) FROM marked WHERE result = 'unsendable')
WHERE r.id = $1 AND (SELECT count(*) FROM marked) = cardinality($2)
RETURNING r.id AS "id!"
