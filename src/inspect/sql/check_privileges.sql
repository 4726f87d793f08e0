-- Called by inspect::checks and inspect::check_retention. Whether this role may do what a dispatcher does to the outbox, its sample, its holds and its destinations, and whether it may purge.
-- Locks nothing.
-- Never zero rows: always one.
SELECT current_user::text AS "role!",
       has_table_privilege('outbox', 'SELECT') AND has_table_privilege('outbox_sample', 'SELECT') AND has_table_privilege('outbox_hold', 'SELECT')
       AND has_table_privilege('outbox_destination', 'SELECT') AND has_table_privilege('outbox_reopened', 'SELECT') AS "may_select!",
       (SELECT bool_and(has_column_privilege('outbox', written.name, 'UPDATE'))
        FROM unnest(ARRAY['status', 'available_at', 'attempts', 'first_tried_at', 'lease_owner', 'lease_until', 'lease_version',
                          'parked', 'last_error', 'died_at', 'newest_at_death', 'done_at', 'broker_message_id', 'broker_sequence', 'queue',
                          'done_below', 'lease_expired_at', 'error_code', 'cause_key', 'expired_leases', 'crashes',
                          'alone_in_lease', 'stopping_in_lease']) AS written (name))
       AND has_table_privilege('outbox_sample', 'UPDATE')
       AND has_table_privilege('outbox_destination', 'INSERT') AND has_table_privilege('outbox_destination', 'UPDATE')
       AND has_table_privilege('outbox_destination', 'DELETE')
       -- to lock a hold takes the right to update any column of it
       AND has_any_column_privilege('outbox_hold', 'UPDATE') AS "may_update!",
       has_table_privilege('outbox', 'DELETE') AND has_table_privilege('outbox_replaced', 'DELETE')
       AND has_any_column_privilege('outbox_replaced', 'SELECT') AND has_any_column_privilege('outbox_replaced', 'UPDATE')
       AND has_table_privilege('outbox_guard', 'DELETE')
       AND has_any_column_privilege('outbox_guard', 'SELECT') AND has_any_column_privilege('outbox_guard', 'UPDATE') AS "may_purge!"
