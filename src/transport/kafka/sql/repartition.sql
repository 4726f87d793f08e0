-- Called by kafka::layout::forget. Operator $2 deletes the record of the destination $1, for the reason $3.
-- Locks that row.
-- Zero rows: it has no record.
WITH forgotten AS (
    DELETE FROM outbox_topic
    WHERE name = $1::text
    RETURNING name, cluster, partitions
), audited AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT $2::text, 'repartition', 'queue', f.name, $3::text,
           jsonb_build_object('cluster', f.cluster, 'partitions', f.partitions), '{}'
    FROM forgotten AS f
)
SELECT f.cluster AS "cluster!", f.partitions AS "partitions!"
FROM forgotten AS f
