-- Called by tasks::notices. The skipped messages $1 need no further notice.
-- Locks their rows in outbox_skip_notice, and waits.
-- Zero rows: another dispatcher has sent them too.
DELETE FROM outbox_skip_notice AS n WHERE n.message_id = ANY ($1::bigint[])
