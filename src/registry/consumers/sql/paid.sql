-- Called by consumers::debts. Deletes the debts ($2, $3) of consumer $1, whose inbox has committed the messages.
-- Locks the consumer FOR SHARE, then the debts in order, and waits for another payer of the same debts.
-- Fewer rows: another payer was faster. Or they are paid again, because this is no longer the server $4, or the
-- inbox's server is no longer $5 (P13).
DELETE FROM outbox_debt AS d
WHERE pg_postmaster_start_time() = $4::timestamptz AND d.ctid = ANY (ARRAY(
    SELECT own.ctid
    FROM (SELECT * FROM unnest($2::text[], $3::bigint[]) AS p (aggregate_id, id)
          WHERE EXISTS (SELECT FROM outbox_direct_consumer AS c
                        WHERE c.id = $1::integer AND c.next_key IS NULL AND c.server_key IS NOT DISTINCT FROM $5::text
                        FOR SHARE)
          ORDER BY p.aggregate_id COLLATE "C", p.id) AS paid
    CROSS JOIN LATERAL (
        SELECT o.ctid FROM outbox_debt AS o
        WHERE (o.consumer_id, o.aggregate_id, o.message_id) = ($1::integer, paid.aggregate_id, paid.id)
        LIMIT 1
        FOR UPDATE OF o) AS own))
