-- Called by kafka::layout::recorded. The cluster and partition count by which the destination $1 is sent to.
-- Locks nothing.
-- Zero rows: nothing was sent there yet, or since `outbox repartition`.
SELECT t.cluster, t.partitions
FROM outbox_topic AS t
WHERE t.name = $1::text
