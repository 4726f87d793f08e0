-- Called by consumers::changes. Operator $5 lets the inbox $1 take the types $2, since the time $3 or else $4 s ago.
-- Locks outbox_direct_route against changes, then the consumer, and waits.
-- Never zero rows: always one, with the types whose record has changed. Without a start, it takes all messages.
SELECT outbox_add_consumer(
    $1::text, $2::text[],
    coalesce($3::timestamptz, now() - make_interval(secs => $4::double precision), '-infinity'),
    $5::text, $6::text) AS "added!"
