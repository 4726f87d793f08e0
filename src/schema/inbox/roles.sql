-- The two additional roles of an inbox. Runs after ../roles.sql.
-- Handlers record what they apply, and can read nothing.

-- Receivers store messages, and can read none. `outbox receive` also needs the dispatcher role.
GRANT SELECT ON outbox_position TO outbox_receiver;
-- An outbox that stores directly checks that the inbox has a dispatcher.
GRANT SELECT (kind, routes_until) ON outbox_destination TO outbox_receiver;

GRANT SELECT (version, success) ON outbox_migrations TO outbox_receiver, outbox_handler;

DO $$
DECLARE
    schema regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
BEGIN
    EXECUTE format('GRANT USAGE ON SCHEMA %s TO outbox_receiver, outbox_handler', schema);
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.
GRANT EXECUTE ON FUNCTION outbox_admit, outbox_advance_positions, outbox_approve_watermark,
    outbox_begin_restore, outbox_exclude, outbox_lacking, outbox_leave_out, outbox_read_watermark,
    outbox_receive, outbox_receive_event, outbox_receive_unhandled_event, outbox_start_reading,
    outbox_store, outbox_write_watermark TO outbox_receiver;
GRANT EXECUTE ON FUNCTION outbox_apply, outbox_apply_group, outbox_apply_take_back TO
    outbox_handler;
