-- Called by resend::add_to_draft. Adds the messages $3 of the aggregates $2 to the draft $1.
-- Locks the new items and the draft.
-- Zero rows: the draft was deleted manually.
WITH added AS (
    INSERT INTO outbox_resend_item (resend_id, aggregate_id, message_id)
    SELECT $1::bigint, * FROM unnest($2::text[], $3::bigint[])
    ON CONFLICT DO NOTHING
    RETURNING message_id
)
UPDATE outbox_resend AS r SET selected = r.selected + (SELECT count(*) FROM added)
WHERE r.id = $1 AND r.state = 'draft'
RETURNING r.id AS "id!"
