-- Called by inspect::access. The time, what this role may do, and the sources in use, newest first.
-- Locks nothing.
-- Never zero rows: always one.
SELECT now() AS "now!",
       has_column_privilege('outbox', 'headers', 'SELECT') AS "can_read_headers!",
       has_any_column_privilege('outbox_audit', 'INSERT')
           AND current_setting('transaction_read_only') = 'off' AS "can_operate!",
       has_column_privilege('outbox', 'skip_reason', 'UPDATE')
           OR has_column_privilege('outbox', 'payload', 'SELECT') AS "exceeds_responder!",
       has_function_privilege('outbox_receive(text)', 'EXECUTE') AS "can_receive!",
       ARRAY(SELECT p.source
             FROM outbox_source_period AS p
             GROUP BY p.source
             ORDER BY max(p.ends_at) DESC
             LIMIT 100) AS "sources!"
