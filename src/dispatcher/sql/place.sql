-- Called by tasks::placing. Puts the late messages of one waiting aggregate in their places.
-- Locks its guard, then its unfinished messages in id order, and waits up to 5 s for each.
-- Never zero rows: false if every waiting aggregate still lacks a message, or another dispatcher is at work.
SELECT outbox_place_next() AS "has_placed!"
