-- Called by restore::privileges. Which steps of a restore this login may take in this schema.
-- Locks nothing.
-- Never zero rows: always one.
SELECT has_function_privilege('outbox_recover()', 'EXECUTE')
           AND has_table_privilege('outbox_resend', 'INSERT') AS "is_operator!",
       has_function_privilege('outbox_receive(text)', 'EXECUTE') AS "is_receiver!"
