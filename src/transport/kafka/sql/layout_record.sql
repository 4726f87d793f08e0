-- Called by kafka::layout::record. Records the cluster $2 and the partition count $3 of the destination $1.
-- Locks the new row, and waits for a dispatcher that records the same destination just now.
-- Zero rows: another dispatcher was first, and its record counts.
INSERT INTO outbox_topic (name, cluster, partitions)
VALUES ($1::text, $2::text, $3::integer)
ON CONFLICT (name) DO NOTHING
