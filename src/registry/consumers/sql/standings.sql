-- Called by consumers::standing. What decides whether each of the inboxes $1 gets messages of the types $2 now.
-- Locks nothing.
-- Never zero rows: one for each inbox, in order, even if it is not recorded.
SELECT c.id AS "id?", c.behind_since IS NOT NULL AS "is_behind!", c.trouble IS NOT NULL AS "has_trouble!",
       outbox_inbox_is_held(wanted.inbox) AS "is_held!",
       EXISTS (SELECT FROM outbox_direct_route AS r
               WHERE r.consumer_id = c.id AND r.is_routed AND r.unlisted_since IS NOT NULL) AS "has_unlisted!",
       (SELECT ('' = ANY (array_agg(r.aggregate_type)) OR array_agg(r.aggregate_type) @> $2::text[]) IS NOT TRUE
        FROM outbox_direct_route AS r
        WHERE r.consumer_id = c.id AND r.is_routed) AS "is_off_route!",
       c.next_key IS NOT NULL AS "is_suspended!", c.server_key AS "key?: ServerKey",
       pg_postmaster_start_time() AS "server!"
FROM unnest($1::text[]) WITH ORDINALITY AS wanted (inbox, place)
LEFT JOIN outbox_direct_consumer AS c ON c.inbox = wanted.inbox
ORDER BY wanted.place
