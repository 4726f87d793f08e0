-- Called by inbox::takeover. Since when the inbox has read each queue, and what it knows of the time before.
-- Locks nothing. A producer reads this in its consumer's database, whose schema may lack the two columns.
-- Zero rows: the inbox has lost its row of outbox_identity.
SELECT ARRAY(SELECT r.queue FROM outbox_reading AS r WHERE r.stream = '' ORDER BY r.queue) AS "queues!",
       ARRAY(SELECT r.since FROM outbox_reading AS r WHERE r.stream = '' ORDER BY r.queue) AS "times!",
       ARRAY(SELECT jsonb_array_elements_text(to_jsonb(i) -> 'taken_over_queues')) AS "taken_over!",
       coalesce((to_jsonb(i) -> 'awaits_unread')::boolean, false) AS "awaits_unread!"
FROM outbox_identity AS i
