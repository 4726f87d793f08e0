-- Each change has the position `before`, as the receiver knows it. Another one means that a second
-- receiver has the partition, or that the database has lost commits.
--
-- Execute: receiver
CREATE OR REPLACE FUNCTION outbox_advance_positions(changes jsonb) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    c record;
    after outbox_position;
BEGIN
    FOR c IN
        SELECT * FROM jsonb_to_recordset(changes)
            AS e (source text, partition integer, before jsonb, after jsonb, gap jsonb)
        ORDER BY e.source COLLATE "C", e.partition
    LOOP
        after := jsonb_populate_record(NULL::outbox_position, c.after);
        IF c.before IS NULL THEN
            INSERT INTO outbox_position (source, partition, next_offset, first_offset, unread_from)
            VALUES (c.source, c.partition, after.next_offset, after.first_offset, after.unread_from)
            ON CONFLICT DO NOTHING;
        ELSE
            UPDATE outbox_position AS p
            SET next_offset = after.next_offset, first_offset = after.first_offset,
                unread_from = after.unread_from, last_offset = after.last_offset,
                last_checksum = after.last_checksum, is_committed = after.is_committed
            WHERE p.source = c.source AND p.partition = c.partition
              AND p.next_offset = (c.before ->> 'next_offset')::bigint
              AND p.last_checksum IS NOT DISTINCT FROM (c.before ->> 'last_checksum')::bigint;
        END IF;
        IF NOT FOUND THEN
            RAISE no_data_found;
        END IF;
        IF c.gap IS NOT NULL THEN
            INSERT INTO outbox_gap AS g (source, partition, cause, from_offset, offsets)
            VALUES (c.source, c.partition, c.gap ->> 'cause', (c.gap ->> 'from_offset')::bigint,
                    (c.gap ->> 'offsets')::bigint)
            ON CONFLICT (source, partition, cause) DO UPDATE SET offsets = g.offsets + excluded.offsets;
        END IF;
    END LOOP;
    RETURN true;
EXCEPTION WHEN no_data_found THEN
    RETURN false;
END
$$;

COMMENT ON FUNCTION outbox_advance_positions IS
    'Internal: makes all changes or none. Only if it returns true may the transaction store their records';
