-- Called by changes::has_stored_once. Whether the outbox's own handler has applied a message of the types $1 since $2.
-- Locks nothing. Without a match, it reads every record.
-- Never zero rows: always one.
SELECT EXISTS (
    SELECT FROM outbox_applied AS a
    WHERE (SELECT $1::text[] && ARRAY['', o.aggregate_type] AND o.done_at >= coalesce($2::timestamptz, '-infinity')
           FROM outbox AS o WHERE o.id = a.message_id)) AS "has_any!"
