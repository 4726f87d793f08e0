-- Called by inspect::guard_waits. Sessions that have waited a second for an order guard, longest first.
-- Locks nothing.
-- Zero rows: there is none; the usual case.
--
-- It reads locks, because pg_stat_activity hides the queries and waits of other roles.
-- * For a committed guard row, the first waiter takes a tuple lock and waits for the holder's
--   transaction. The others wait for that tuple lock. It has the row's ctid, and so the aggregate.
-- * For an uncommitted row, all wait for the transaction, and nothing shows the row. They are
--   recognized by their lock on the guard's index, and name the aggregate in their application_name.
WITH lock AS MATERIALIZED (
    SELECT l.locktype, l.relation, l.page, l.tuple, l.transactionid, l.virtualtransaction, l.pid,
           l.granted, l.waitstart
    FROM pg_locks AS l
    WHERE l.locktype = 'transactionid'
       OR l.database = (SELECT d.oid FROM pg_database AS d WHERE d.datname = current_database())
          AND (l.locktype = 'tuple' OR l.relation IN ('outbox_guard'::regclass, to_regclass('outbox_guard_pkey')))
), direct AS MATERIALIZED (
    SELECT w.pid, w.waitstart, t.page, t.tuple, h.pid AS holder, h.transactionid
    FROM lock AS w
    JOIN lock AS h ON h.transactionid = w.transactionid AND h.granted
    LEFT JOIN lock AS t ON t.pid = w.pid AND t.locktype = 'tuple'
    WHERE NOT w.granted
      AND coalesce(
          t.relation = 'outbox_guard'::regclass,
          w.pid IN (SELECT i.pid FROM lock AS i WHERE i.relation = to_regclass('outbox_guard_pkey'))
          AND h.virtualtransaction IN (
              SELECT g.virtualtransaction FROM lock AS g WHERE g.relation = 'outbox_guard'::regclass))
), waiter AS (
    SELECT d.pid, d.waitstart, d.page, d.tuple, d.holder, d.transactionid FROM direct AS d
    UNION ALL
    SELECT q.pid, q.waitstart, d.page, d.tuple, d.holder, d.transactionid
    FROM lock AS q
    JOIN direct AS d ON (d.page, d.tuple) = (q.page, q.tuple)
    WHERE NOT q.granted AND q.relation = 'outbox_guard'::regclass
)
SELECT w.pid AS "pid!", a.usename::text AS "user", a.application_name AS application,
       extract(epoch FROM statement_timestamp() - w.waitstart)::double precision AS "waiting_seconds!",
       (SELECT g.aggregate_id FROM outbox_guard AS g
        WHERE g.ctid = ('(' || w.page || ',' || w.tuple || ')')::tid) AS aggregate_id,
       w.holder AS holder_pid, w.transactionid::text AS "holder_transaction!",
       h.usename::text AS holder_user, h.application_name AS holder_application, h.state AS holder_state,
       extract(epoch FROM statement_timestamp() - h.xact_start)::double precision AS holder_seconds
FROM waiter AS w
LEFT JOIN pg_stat_activity AS a ON a.pid = w.pid
LEFT JOIN pg_stat_activity AS h ON h.pid = w.holder
WHERE w.waitstart < statement_timestamp() - interval '1 second'
ORDER BY w.waitstart, w.pid
LIMIT 10000
