-- Called by resend::reopen, after lock.sql. Makes the messages (aggregate $2, id $3) pending in the resend $1, where
-- it has yet to send a later one. One that is no item is added if $4 says so. Locks those items, and the resend.
-- Zero rows: it is not running, and the caller rolls back.
WITH overtaken AS MATERIALIZED (
    SELECT m.aggregate_id, m.id, m.may_add
    FROM unnest($2::text[], $3::bigint[], $4::boolean[]) AS m (aggregate_id, id, may_add)
    WHERE EXISTS (SELECT FROM outbox_resend_item AS later
                  WHERE later.resend_id = $1::bigint AND later.result = 'pending' AND later.aggregate_id <> ''
                    AND later.aggregate_id = m.aggregate_id AND later.message_id > m.id OFFSET 0)
), reopened AS (
    UPDATE outbox_resend_item AS i SET result = 'pending', finished_at = NULL
    WHERE i.message_id = ANY (ARRAY(SELECT o.id FROM overtaken AS o)) AND i.resend_id = $1 AND i.result = 'resent'
    RETURNING i.message_id
), added AS (
    INSERT INTO outbox_resend_item (resend_id, aggregate_id, message_id)
    SELECT $1, o.aggregate_id, o.id FROM overtaken AS o WHERE o.may_add
    ON CONFLICT DO NOTHING
    RETURNING message_id
)
UPDATE outbox_resend AS r
SET resent = r.resent - (SELECT count(*) FROM reopened), selected = r.selected + (SELECT count(*) FROM added)
WHERE r.id = $1 AND r.state = 'running'
RETURNING r.id AS "id!"
