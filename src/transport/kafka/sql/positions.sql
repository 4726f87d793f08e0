-- Called by kafka::receiver::positions::read. This inbox's position in each partition of the sources $1.
-- Locks nothing.
-- Zero rows: it has read none of these topics.
SELECT p.source, p.partition, p.next_offset, p.first_offset, p.unread_from, p.last_offset, p.last_checksum,
       p.is_committed
FROM outbox_position AS p
WHERE p.source = ANY ($1::text[])
