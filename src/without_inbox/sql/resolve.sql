-- Called by without_inbox::resolve_late. Admits ($2) or dismisses all of the entries $1, or none of them.
-- Locks the entries in order, then their copies; waits for a consumer that is applying one.
-- Zero rows: done. Otherwise the first entry that prevents it.
WITH listed AS MATERIALIZED (
    SELECT entry, result, message IS NOT NULL AS is_stored
    FROM outbox_consumer_late
    WHERE entry = ANY ($1::bigint[]) AND state IN ('open', 'admitted')
    ORDER BY entry
    FOR UPDATE
), refused AS MATERIALIZED (
    SELECT wanted.entry, l.is_stored
    FROM unnest($1) AS wanted (entry)
    LEFT JOIN listed AS l ON l.entry = wanted.entry
    WHERE l.entry IS NULL
       OR ($2::boolean AND (NOT l.is_stored OR (l.result = 'unknown' AND NOT $3::boolean)))
), resolved AS (
    UPDATE outbox_consumer_late
    SET state = CASE WHEN $2 THEN 'admitted' ELSE 'dismissed' END,
        message = CASE WHEN $2 THEN message END
    WHERE entry = ANY (ARRAY(SELECT entry FROM listed)) AND NOT EXISTS (SELECT FROM refused)
    RETURNING entry, result, id, aggregate_id, consumer, source
), copies AS (
    -- A dismissed message may have been applied manually, so its copies are no longer simply late.
    UPDATE outbox_consumer_late AS c
    SET result = 'unknown', cause = 'same_id'
    FROM resolved AS r
    WHERE NOT $2 AND (c.aggregate_id, c.id, c.state) = (r.aggregate_id, r.id, 'open')
      AND c.entry <> ALL ($1) AND r.consumer IN ('', c.consumer) AND '' IN (c.source, r.source)
), audited AS (
    INSERT INTO outbox_consumer_audit (acted_by, reason, action, subject)
    SELECT $4::text, $5::text, CASE WHEN $2 THEN 'admit' ELSE 'dismiss' END,
           format('entry %s: %s message %s of %s%s',
                  entry, result, id, aggregate_id, ' for ' || nullif(consumer, ''))
    FROM resolved
    ORDER BY entry
)
SELECT entry AS "entry!", is_stored AS "is_stored?" FROM refused ORDER BY entry LIMIT 1
