-- Called by restore::catch_up. Whether any hold can keep an owed message from the inbox $1.
-- Locks nothing.
-- Never zero rows: always one.
SELECT outbox_inbox_is_held($1::text)
       OR EXISTS (SELECT FROM outbox_hold AS h
                  WHERE h.kind IN ('aggregate', 'aggregate_type') AND h.moved_to IS NULL) AS "has_holds!"
