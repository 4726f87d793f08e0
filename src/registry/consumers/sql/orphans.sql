-- Called by consumers::changes. Deletes up to $1 debts of the consumers that are no longer recorded.
-- Locks them FOR UPDATE SKIP LOCKED: waits for nobody.
-- Zero rows: none is left.
DELETE FROM outbox_debt AS d
WHERE d.ctid = ANY (ARRAY(
    SELECT o.ctid FROM outbox_debt AS o
    WHERE o.consumer_id <> ALL (ARRAY(SELECT c.id FROM outbox_direct_consumer AS c))
    LIMIT $1::bigint
    FOR UPDATE OF o SKIP LOCKED))
