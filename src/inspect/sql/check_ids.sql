-- Called by inspect::check_ids. By how many seconds the last id, or $1, is ahead of the clock.
-- Locks nothing. The sequence counts only if this role may read it.
-- Never zero rows: always one, zero or negative if ids are behind the clock.
SELECT (greatest($1::bigint,
                 (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1),
                 CASE WHEN has_sequence_privilege(s.ids, 'SELECT, USAGE')
                      THEN pg_sequence_last_value(s.ids) END)
        - (date_part('epoch', clock_timestamp()) * 1000000)::bigint) / 1000000 AS "seconds!"
FROM pg_get_serial_sequence('outbox', 'id') AS s (ids)
