-- Called by restore::has_backlog. Whether a message is unfinished, other than one scheduled for later.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (SELECT FROM outbox AS o
               WHERE o.status IN ('pending', 'processing', 'dead')
                 AND (o.available_at <= now() OR o.first_tried_at IS NOT NULL)) AS "has_backlog!"
