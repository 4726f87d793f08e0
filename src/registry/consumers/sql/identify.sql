-- Called by consumers::identify. The inbox that routes call $1 has the source $2.
-- Locks that row if the source has changed, and waits for whoever changes it just now.
-- Zero rows: that is known, or the inbox is not recorded.
UPDATE outbox_direct_consumer
SET inbox_source = $2::text
WHERE inbox = $1::text AND inbox_source IS DISTINCT FROM $2::text
