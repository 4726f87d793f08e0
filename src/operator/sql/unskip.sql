-- Called by operator::unskip. Operator $2 appends a copy of the skipped event $1, for the reason $3.
-- Locks the message, its aggregate's record and its guard, and waits up to 5 s for each.
-- Never zero rows: always one, which has an obstacle or the copy's id.
SELECT u.obstacle, u.copy_id, u.is_gate FROM outbox_unskip($1::bigint, $2::text, $3::text) AS u
