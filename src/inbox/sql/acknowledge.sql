-- Called by inbox::gaps::acknowledge. Operator $2 deletes the gaps of the source $1, for the reason $3.
-- Locks those rows, and waits for a receiver that extends one just now.
-- Zero rows: it has no gap.
WITH deleted AS (
    DELETE FROM outbox_gap
    WHERE source = $1::text
    RETURNING source, partition, cause, from_offset, offsets, found_at
), audited AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT $2::text, 'acknowledge', 'queue', d.source, $3::text,
           jsonb_build_object('gaps', jsonb_agg(to_jsonb(d) - 'source' ORDER BY d.partition, d.cause)), '{}'
    FROM deleted AS d
    GROUP BY d.source
)
SELECT d.source AS "source!", d.cause AS "cause!", array_agg(d.partition ORDER BY d.partition) AS "partitions!",
       sum(d.offsets)::bigint AS offsets, min(d.found_at) AS "found_at!"
FROM deleted AS d
GROUP BY d.source, d.cause
ORDER BY d.cause
