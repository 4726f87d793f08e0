-- Called by operator::reorder. Operator $2 restores the order of the aggregate $1 for the reason $3, unless $4 makes it a dry run.
-- Locks the aggregate's guard, then its unfinished messages in id order, and waits up to 5 s for each. It only tries its handlers' lock.
-- Never zero rows: always one, whose lists are empty if the aggregate is in order.
SELECT r.obstacle, r.obstacle_id, r.admitted AS "admitted!", r.moved AS "moved!", r.tried AS "tried!",
       r.new_ids AS "new_ids!"
FROM outbox_reorder($1::text, $2::text, $3::text, $4::boolean) AS r
