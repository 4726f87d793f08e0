-- Called by inspect::check_work. Who is logged in; for which kinds of work this role has a right that only they need; and whether it has all the others, as src/schema/roles.sql grants them.
-- Locks nothing.
-- Never zero rows: always one for each kind.
SELECT current_user::text AS "role!",
       work.name AS "name!",
       work.is_meant AS "is_meant!",
       work.has_all AS "has_all!"
FROM (SELECT has_any_column_privilege('outbox_audit', 'INSERT') AS is_audited,
             has_column_privilege('outbox', 'skip_reason', 'UPDATE')
             OR has_column_privilege('outbox', 'payload', 'UPDATE') AS can_alter) AS role
CROSS JOIN LATERAL (VALUES
    (1, 'dispatcher',
        (SELECT bool_or(has_column_privilege('outbox', written.name, 'UPDATE'))
         FROM unnest(ARRAY['lease_owner', 'lease_until', 'lease_version', 'broker_sequence']) AS written (name)), true),
    (2, 'operator', role.is_audited AND role.can_alter,
        has_table_privilege('outbox', 'SELECT')
        AND (SELECT bool_and(has_column_privilege('outbox', written.name, 'UPDATE'))
             FROM unnest(ARRAY['status', 'payload', 'headers', 'available_at', 'attempts', 'parked', 'died_at', 'done_at',
                               'skip_reason']) AS written (name))
        AND has_table_privilege('outbox_hold', 'SELECT') AND has_table_privilege('outbox_hold', 'DELETE')
        AND has_any_column_privilege('outbox_hold', 'INSERT')
        AND has_table_privilege('outbox_audit', 'SELECT')
        AND has_table_privilege('outbox_replaced', 'SELECT') AND has_table_privilege('outbox_replaced', 'INSERT')
        AND has_function_privilege('outbox_recover()', 'EXECUTE')),
    (2, 'responder', role.is_audited AND NOT role.can_alter,
        has_column_privilege('outbox', 'last_error', 'SELECT')
        AND (SELECT bool_and(has_column_privilege('outbox', written.name, 'UPDATE'))
             FROM unnest(ARRAY['status', 'available_at', 'attempts', 'parked', 'died_at']) AS written (name))
        AND has_table_privilege('outbox_hold', 'DELETE') AND has_any_column_privilege('outbox_hold', 'INSERT')),
    (3, 'housekeeper', has_table_privilege('outbox', 'DELETE'),
        has_any_column_privilege('outbox', 'SELECT') AND has_any_column_privilege('outbox', 'UPDATE')
        AND has_table_privilege('outbox_guard', 'DELETE') AND has_any_column_privilege('outbox_guard', 'UPDATE')
        AND has_table_privilege('outbox_replaced', 'DELETE') AND has_any_column_privilege('outbox_replaced', 'UPDATE')
        AND has_column_privilege('outbox_sample', 'purged', 'UPDATE')),
    (4, 'producer', has_any_column_privilege('outbox', 'INSERT'),
        has_column_privilege('outbox', 'id', 'SELECT')
        AND has_table_privilege('outbox_guard', 'SELECT') AND has_table_privilege('outbox_guard', 'INSERT')
        AND has_table_privilege('outbox_guard', 'UPDATE')),
    (5, 'reader', has_column_privilege('outbox', 'status', 'SELECT'),
        has_column_privilege('outbox', 'last_error', 'SELECT')
        AND has_table_privilege('outbox_audit', 'SELECT') AND has_table_privilege('outbox_hold', 'SELECT')),
    (6, 'receiver', has_function_privilege(to_regprocedure('outbox_receive(text)'), 'EXECUTE') IS TRUE, true),
    (7, 'handler', has_function_privilege(to_regprocedure('outbox_apply(text)'), 'EXECUTE') IS TRUE, true)
) AS work (place, name, is_meant, has_all)
ORDER BY work.place
