-- Today's schema, generated from a freshly migrated database by `make schema`. Do not edit.
-- `outbox check` compares a database with this file, and `outbox migrate` repairs from it.
-- It is not an installer: use `outbox migrate`. :"schema" stands for the schema of the outbox.

--- type outbox_action
CREATE TYPE outbox_action AS ENUM (
    'store',
    'drop',
    'gate'
);

--- type outbox_incoming
CREATE TYPE outbox_incoming AS (
    source text,
    producer_id text,
    outbox_id bigint,
    aggregate_type text,
    aggregate_id text,
    event_type text,
    payload jsonb,
    headers jsonb,
    written_at timestamp with time zone,
    digest bytea,
    body_hash bigint,
    envelope_id text,
    deduplication_id text,
    is_escaped boolean,
    original text,
    kafka jsonb,
    id bigint,
    last_error text,
    error_code text,
    link text
);

--- type outbox_verdict
CREATE TYPE outbox_verdict AS (
    action outbox_action,
    code text,
    detail text
);

--- table outbox
CREATE TABLE outbox (
    id bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    aggregate_type text NOT NULL,
    aggregate_id text COLLATE "C" NOT NULL,
    event_type text NOT NULL,
    payload jsonb NOT NULL,
    headers jsonb NOT NULL DEFAULT '{}'::jsonb,
    created_at timestamp with time zone NOT NULL DEFAULT now(),
    status text NOT NULL DEFAULT 'pending'::text,
    available_at timestamp with time zone NOT NULL DEFAULT now(),
    attempts integer NOT NULL DEFAULT 0,
    lease_owner text,
    lease_until timestamp with time zone,
    lease_version bigint NOT NULL DEFAULT 0,
    parked boolean NOT NULL DEFAULT false,
    last_error text,
    done_at timestamp with time zone,
    skip_reason text,
    broker_message_id text,
    broker_sequence text,
    size_bytes integer NOT NULL GENERATED ALWAYS AS (octet_length(payload::text) + octet_length(headers::text)) STORED,
    first_tried_at timestamp with time zone,
    died_at timestamp with time zone,
    newest_at_death bigint,
    ordered boolean NOT NULL DEFAULT true,
    queue text,
    done_below bigint,
    lease_expired_at timestamp with time zone,
    error_code text,
    scheduled_at timestamp with time zone,
    cause_key text,
    key_id bigint,
    revision integer NOT NULL DEFAULT 0,
    reapplications integer NOT NULL DEFAULT 0,
    expired_leases smallint NOT NULL DEFAULT 0,
    crashes smallint NOT NULL DEFAULT 0,
    alone_in_lease bigint,
    stopping_in_lease bigint
) WITH (
    fillfactor=80,
    autovacuum_vacuum_scale_factor=0.01,
    autovacuum_vacuum_threshold=1000,
    autovacuum_vacuum_insert_scale_factor=0.05,
    autovacuum_analyze_scale_factor=0.02,
    autovacuum_analyze_threshold=1000,
    autovacuum_vacuum_cost_delay=1
);

--- sequence outbox_id_seq on outbox
ALTER SEQUENCE outbox_id_seq AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_id_seq SET LOGGED;

--- constraint outbox_pkey on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_pkey
    PRIMARY KEY (id);

--- constraint outbox_row_valid on outbox
ALTER TABLE outbox ADD CONSTRAINT outbox_row_valid
    CHECK (outbox_check_row(id, aggregate_type, aggregate_id, event_type, headers, size_bytes, status, attempts, lease_owner, skip_reason, created_at, available_at, first_tried_at, lease_until, done_at, died_at));

--- index outbox_dead on outbox
CREATE INDEX outbox_dead ON outbox USING btree (id)
    WHERE (status = 'dead'::text);

--- index outbox_done on outbox
CREATE INDEX outbox_done ON outbox USING btree (done_at, id)
    WHERE (status = 'done'::text);

--- index outbox_done_by_aggregate on outbox
CREATE INDEX outbox_done_by_aggregate ON outbox USING btree (aggregate_id, id)
    WHERE (status ~~ 'done'::text);

--- index outbox_leased on outbox
CREATE INDEX outbox_leased ON outbox USING btree (lease_until, id)
    WHERE (status = 'processing'::text);

--- index outbox_parked on outbox
CREATE INDEX outbox_parked ON outbox USING btree (aggregate_id, id)
    WHERE ((status = 'pending'::text) AND parked);

--- index outbox_ready on outbox
CREATE INDEX outbox_ready ON outbox USING btree (available_at, id)
    WHERE ((status = 'pending'::text) AND (NOT parked));

--- index outbox_unfinished on outbox
CREATE INDEX outbox_unfinished ON outbox USING btree (aggregate_id, id)
    WHERE (status = ANY (ARRAY['pending'::text, 'processing'::text, 'dead'::text]));

--- table outbox_absent
CREATE TABLE outbox_absent (
    aggregate_id text COLLATE "C" NOT NULL,
    source text COLLATE "C" NOT NULL,
    outbox_id bigint NOT NULL,
    state text COLLATE "C" NOT NULL,
    event_type text,
    is_from_topic boolean NOT NULL DEFAULT false,
    noted_at timestamp with time zone NOT NULL DEFAULT now(),
    is_from_run boolean NOT NULL DEFAULT false,
    unread_queue text COLLATE "C"
);

--- constraint outbox_absent_pkey on outbox_absent
ALTER TABLE outbox_absent ADD CONSTRAINT outbox_absent_pkey
    PRIMARY KEY (aggregate_id, source, outbox_id);

--- constraint outbox_absent_state_known on outbox_absent
ALTER TABLE outbox_absent ADD CONSTRAINT outbox_absent_state_known
    CHECK (state = ANY (ARRAY['awaited'::text, 'discarded'::text, 'excluded'::text, 'abandoned'::text]));

--- index outbox_absent_age on outbox_absent
CREATE INDEX outbox_absent_age ON outbox_absent USING btree (noted_at)
    WHERE (state = 'discarded'::text);

--- index outbox_absent_awaited on outbox_absent
CREATE INDEX outbox_absent_awaited ON outbox_absent USING btree (aggregate_id, source, outbox_id)
    WHERE (state = 'awaited'::text);

--- table outbox_adopt_dropped
CREATE TABLE outbox_adopt_dropped (
    name text COLLATE "C" NOT NULL,
    later_rows text
);

--- constraint outbox_adopt_dropped_pkey on outbox_adopt_dropped
ALTER TABLE outbox_adopt_dropped ADD CONSTRAINT outbox_adopt_dropped_pkey
    PRIMARY KEY (name);

--- table outbox_adopt_forwarded
CREATE TABLE outbox_adopt_forwarded (
    row_key text COLLATE "C" NOT NULL,
    fingerprint text COLLATE "C" NOT NULL,
    recorded_at timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_adopt_forwarded_pkey on outbox_adopt_forwarded
ALTER TABLE outbox_adopt_forwarded ADD CONSTRAINT outbox_adopt_forwarded_pkey
    PRIMARY KEY (row_key);

--- index outbox_adopt_forwarded_age on outbox_adopt_forwarded
CREATE INDEX outbox_adopt_forwarded_age ON outbox_adopt_forwarded USING btree (recorded_at);

--- table outbox_applied
CREATE TABLE outbox_applied (
    message_id bigint NOT NULL,
    applied_at timestamp with time zone NOT NULL DEFAULT clock_timestamp(),
    revision integer NOT NULL,
    aggregate_id text COLLATE "C" NOT NULL,
    lease_version bigint,
    transaction_id xid8
);

--- constraint outbox_applied_pkey on outbox_applied
ALTER TABLE outbox_applied ADD CONSTRAINT outbox_applied_pkey
    PRIMARY KEY (message_id);

--- index outbox_applied_age on outbox_applied
CREATE INDEX outbox_applied_age ON outbox_applied USING btree (applied_at);

--- table outbox_applied_last
CREATE TABLE outbox_applied_last (
    aggregate_id text COLLATE "C" NOT NULL,
    message_id bigint NOT NULL
) WITH (
    fillfactor=80
);

--- constraint outbox_applied_last_pkey on outbox_applied_last
ALTER TABLE outbox_applied_last ADD CONSTRAINT outbox_applied_last_pkey
    PRIMARY KEY (aggregate_id);

--- table outbox_audit
CREATE TABLE outbox_audit (
    id bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
    answered_at timestamp with time zone NOT NULL DEFAULT now(),
    answered_by text NOT NULL,
    action text NOT NULL,
    kind text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    aggregate_id text COLLATE "C",
    reason text,
    before jsonb NOT NULL,
    after jsonb NOT NULL,
    login text DEFAULT SESSION_USER
);

--- sequence outbox_audit_id_seq on outbox_audit
ALTER SEQUENCE outbox_audit_id_seq AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_audit_id_seq SET LOGGED;

--- constraint outbox_audit_action_known on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_action_known
    CHECK (action = ANY (ARRAY['retry'::text, 'replace'::text, 'skip'::text, 'hold'::text, 'unhold'::text, 'recover'::text, 'source'::text, 'erase'::text, 'resend'::text, 'cancel'::text, 'view'::text, 'reapply'::text, 'reschedule'::text, 'repartition'::text, 'acknowledge'::text, 'add'::text, 'remove'::text, 'rename'::text, 'unskip'::text, 'heal'::text, 'reorder'::text, 'abandon'::text, 'not-executed'::text, 'supply-result'::text, 'keep-result'::text, 'discard-result'::text]));

--- constraint outbox_audit_by_not_empty on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_by_not_empty
    CHECK (answered_by <> ''::text);

--- constraint outbox_audit_kind_known on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_kind_known
    CHECK (kind = ANY (ARRAY['message'::text, 'aggregate'::text, 'aggregate_type'::text, 'queue'::text, 'outbox'::text, 'payload'::text]));

--- constraint outbox_audit_pkey on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_pkey
    PRIMARY KEY (id);

--- constraint outbox_audit_reason_given on outbox_audit
ALTER TABLE outbox_audit ADD CONSTRAINT outbox_audit_reason_given
    CHECK ((action = ANY (ARRAY['retry'::text, 'unhold'::text, 'recover'::text, 'view'::text, 'reschedule'::text])) OR reason <> ''::text);

--- index outbox_audit_aggregate on outbox_audit
CREATE INDEX outbox_audit_aggregate ON outbox_audit USING btree (aggregate_id, id);

--- index outbox_audit_name on outbox_audit
CREATE INDEX outbox_audit_name ON outbox_audit USING btree (kind, name, id);

--- table outbox_call
CREATE TABLE outbox_call (
    message_id bigint NOT NULL,
    called_at timestamp with time zone,
    noted_at timestamp with time zone NOT NULL,
    noted_tries bigint NOT NULL,
    lease_version bigint NOT NULL,
    is_key_expired boolean NOT NULL DEFAULT false,
    answered_at timestamp with time zone,
    result text,
    is_supplied boolean NOT NULL DEFAULT false
);

--- constraint outbox_call_pkey on outbox_call
ALTER TABLE outbox_call ADD CONSTRAINT outbox_call_pkey
    PRIMARY KEY (message_id);

--- constraint outbox_call_result_has_time on outbox_call
ALTER TABLE outbox_call ADD CONSTRAINT outbox_call_result_has_time
    CHECK ((result IS NULL) = (answered_at IS NULL));

--- table outbox_cause
CREATE TABLE outbox_cause (
    message_id bigint NOT NULL,
    has_header boolean NOT NULL,
    source text COLLATE "C" NOT NULL,
    producer_id text COLLATE "C" NOT NULL
);

--- constraint outbox_cause_pkey on outbox_cause
ALTER TABLE outbox_cause ADD CONSTRAINT outbox_cause_pkey
    PRIMARY KEY (message_id);

--- index outbox_cause_effects on outbox_cause
CREATE INDEX outbox_cause_effects ON outbox_cause USING btree (producer_id, source);

--- index outbox_cause_without_header on outbox_cause
CREATE INDEX outbox_cause_without_header ON outbox_cause USING btree (message_id)
    WHERE (NOT has_header);

--- table outbox_debt
CREATE TABLE outbox_debt (
    consumer_id integer NOT NULL,
    aggregate_id text COLLATE "C" NOT NULL,
    message_id bigint NOT NULL,
    source text,
    moved_to text,
    owed_at timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_debt_pkey on outbox_debt
ALTER TABLE outbox_debt ADD CONSTRAINT outbox_debt_pkey
    PRIMARY KEY (consumer_id, aggregate_id, message_id);

--- index outbox_debt_oldest on outbox_debt
CREATE INDEX outbox_debt_oldest ON outbox_debt USING btree (consumer_id, owed_at);

--- table outbox_destination
CREATE TABLE outbox_destination (
    kind text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    reported_at timestamp with time zone NOT NULL DEFAULT now(),
    reported_by text NOT NULL,
    trouble text,
    error text,
    since timestamp with time zone,
    ends_at timestamp with time zone,
    routes jsonb,
    routes_until timestamp with time zone,
    source_queue text,
    webhooks jsonb,
    labels jsonb,
    handlers jsonb,
    knows_debts boolean NOT NULL DEFAULT false,
    service text,
    source_queues text[]
);

--- constraint outbox_destination_kind_known on outbox_destination
ALTER TABLE outbox_destination ADD CONSTRAINT outbox_destination_kind_known
    CHECK (kind = ANY (ARRAY['aggregate_type'::text, 'queue'::text, 'dispatcher'::text]));

--- constraint outbox_destination_pkey on outbox_destination
ALTER TABLE outbox_destination ADD CONSTRAINT outbox_destination_pkey
    PRIMARY KEY (kind, name);

--- constraint outbox_destination_trouble_has_times on outbox_destination
ALTER TABLE outbox_destination ADD CONSTRAINT outbox_destination_trouble_has_times
    CHECK ((trouble IS NULL) = (since IS NULL)
        AND (trouble IS NULL) = (ends_at IS NULL));

--- table outbox_direct_consumer
CREATE TABLE outbox_direct_consumer (
    id integer NOT NULL GENERATED ALWAYS AS IDENTITY,
    inbox text COLLATE "C" NOT NULL,
    next_name text COLLATE "C",
    former_name text COLLATE "C",
    inbox_source text,
    behind_since timestamp with time zone,
    trouble text,
    turn_of text,
    turn_until timestamp with time zone,
    watermark_id text NOT NULL DEFAULT gen_random_uuid()::text,
    watermark timestamp with time zone,
    server_key text,
    next_key text,
    former_key text,
    suspected_at timestamp with time zone,
    waits_for text,
    healed_messages bigint NOT NULL DEFAULT 0,
    healed_at timestamp with time zone,
    answered_at timestamp with time zone
) WITH (
    fillfactor=20
);

--- sequence outbox_direct_consumer_id_seq on outbox_direct_consumer
ALTER SEQUENCE outbox_direct_consumer_id_seq AS integer INCREMENT 1
    MINVALUE 1 MAXVALUE 2147483647 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_direct_consumer_id_seq SET LOGGED;

--- constraint outbox_direct_consumer_inbox_key on outbox_direct_consumer
ALTER TABLE outbox_direct_consumer ADD CONSTRAINT outbox_direct_consumer_inbox_key
    UNIQUE (inbox);

--- constraint outbox_direct_consumer_pkey on outbox_direct_consumer
ALTER TABLE outbox_direct_consumer ADD CONSTRAINT outbox_direct_consumer_pkey
    PRIMARY KEY (id);

--- table outbox_direct_route
CREATE TABLE outbox_direct_route (
    consumer_id integer NOT NULL,
    aggregate_type text NOT NULL,
    since timestamp with time zone NOT NULL,
    is_declared boolean NOT NULL DEFAULT false,
    is_routed boolean NOT NULL,
    unlisted_since timestamp with time zone,
    unlisted_after bigint NOT NULL DEFAULT 0
) WITH (
    fillfactor=20
);

--- constraint outbox_direct_route_consumer_id_fkey on outbox_direct_route
ALTER TABLE outbox_direct_route ADD CONSTRAINT outbox_direct_route_consumer_id_fkey
    FOREIGN KEY (consumer_id) REFERENCES outbox_direct_consumer(id) ON DELETE CASCADE;

--- constraint outbox_direct_route_pkey on outbox_direct_route
ALTER TABLE outbox_direct_route ADD CONSTRAINT outbox_direct_route_pkey
    PRIMARY KEY (consumer_id, aggregate_type);

--- table outbox_discard
CREATE TABLE outbox_discard (
    event_type text COLLATE "C" NOT NULL,
    slot uuid NOT NULL DEFAULT gen_random_uuid(),
    messages bigint NOT NULL DEFAULT 0,
    first_at timestamp with time zone,
    last_at timestamp with time zone,
    is_acknowledged boolean NOT NULL DEFAULT false
);

--- constraint outbox_discard_pkey on outbox_discard
ALTER TABLE outbox_discard ADD CONSTRAINT outbox_discard_pkey
    PRIMARY KEY (event_type, slot);

--- table outbox_failure
CREATE TABLE outbox_failure (
    message_id bigint NOT NULL,
    number bigint NOT NULL,
    failed_at timestamp with time zone NOT NULL DEFAULT now(),
    is_open boolean NOT NULL DEFAULT false,
    error_code text,
    error text NOT NULL
);

--- constraint outbox_failure_pkey on outbox_failure
ALTER TABLE outbox_failure ADD CONSTRAINT outbox_failure_pkey
    PRIMARY KEY (message_id, number);

--- index outbox_failure_age on outbox_failure
CREATE INDEX outbox_failure_age ON outbox_failure USING btree (failed_at);

--- index outbox_failure_open on outbox_failure
CREATE INDEX outbox_failure_open ON outbox_failure USING btree (message_id)
    WHERE is_open;

--- table outbox_failure_text
CREATE TABLE outbox_failure_text (
    message_id bigint NOT NULL,
    number bigint NOT NULL,
    text text NOT NULL
);

--- constraint outbox_failure_text_pkey on outbox_failure_text
ALTER TABLE outbox_failure_text ADD CONSTRAINT outbox_failure_text_pkey
    PRIMARY KEY (message_id, number);

--- table outbox_gap
CREATE TABLE outbox_gap (
    source text COLLATE "C" NOT NULL,
    partition integer NOT NULL,
    cause text COLLATE "C" NOT NULL,
    from_offset bigint NOT NULL,
    offsets bigint,
    found_at timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_gap_cause_known on outbox_gap
ALTER TABLE outbox_gap ADD CONSTRAINT outbox_gap_cause_known
    CHECK (cause = ANY (ARRAY['expired'::text, 'replaced'::text, 'unconfirmed'::text]));

--- constraint outbox_gap_pkey on outbox_gap
ALTER TABLE outbox_gap ADD CONSTRAINT outbox_gap_pkey
    PRIMARY KEY (source, partition, cause);

--- table outbox_guard
CREATE TABLE outbox_guard (
    aggregate_id text COLLATE "C" NOT NULL
);

--- constraint outbox_guard_pkey on outbox_guard
ALTER TABLE outbox_guard ADD CONSTRAINT outbox_guard_pkey
    PRIMARY KEY (aggregate_id);

--- table outbox_handled_type
CREATE TABLE outbox_handled_type (
    aggregate_type text COLLATE "C" NOT NULL,
    event_type text COLLATE "C" NOT NULL,
    since timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_handled_type_pkey on outbox_handled_type
ALTER TABLE outbox_handled_type ADD CONSTRAINT outbox_handled_type_pkey
    PRIMARY KEY (aggregate_type, event_type);

--- table outbox_hold
CREATE TABLE outbox_hold (
    kind text COLLATE "C" NOT NULL,
    name text COLLATE "C" NOT NULL,
    reason text NOT NULL,
    held_by text NOT NULL,
    held_at timestamp with time zone NOT NULL DEFAULT now(),
    resend_id bigint,
    moving_from text,
    moved_to text
);

--- constraint outbox_hold_kind_known on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_kind_known
    CHECK (kind = ANY (ARRAY['aggregate'::text, 'aggregate_type'::text, 'queue'::text]));

--- constraint outbox_hold_name_not_empty on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_name_not_empty
    CHECK (name <> ''::text);

--- constraint outbox_hold_pkey on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_pkey
    PRIMARY KEY (kind, name);

--- constraint outbox_hold_reason_not_empty on outbox_hold
ALTER TABLE outbox_hold ADD CONSTRAINT outbox_hold_reason_not_empty
    CHECK (reason <> ''::text);

--- sequence outbox_horizon
CREATE SEQUENCE IF NOT EXISTS outbox_horizon;
ALTER SEQUENCE outbox_horizon AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_horizon SET LOGGED;

--- table outbox_identity
CREATE TABLE outbox_identity (
    one boolean NOT NULL DEFAULT true,
    source text COLLATE "C" NOT NULL DEFAULT outbox_location(),
    location text NOT NULL DEFAULT outbox_location(),
    waits_for_predecessors boolean NOT NULL DEFAULT true,
    move_expected_until timestamp with time zone,
    original_source text COLLATE "C",
    role_prefix text,
    former_role_prefixes text[] NOT NULL DEFAULT '{}'::text[],
    awaits_unread boolean NOT NULL DEFAULT true,
    taken_over_queues text[] NOT NULL DEFAULT '{}'::text[],
    ignored_event_types text[] NOT NULL DEFAULT '{}'::text[],
    had_receivers_at timestamp with time zone
);

--- constraint outbox_identity_one_row on outbox_identity
ALTER TABLE outbox_identity ADD CONSTRAINT outbox_identity_one_row
    CHECK (one);

--- constraint outbox_identity_pkey on outbox_identity
ALTER TABLE outbox_identity ADD CONSTRAINT outbox_identity_pkey
    PRIMARY KEY (one);

--- constraint outbox_identity_source_valid on outbox_identity
ALTER TABLE outbox_identity ADD CONSTRAINT outbox_identity_source_valid
    CHECK (source ~ '^[!-~]{1,107}$'::text);

--- table outbox_position
CREATE TABLE outbox_position (
    source text COLLATE "C" NOT NULL,
    partition integer NOT NULL,
    next_offset bigint NOT NULL,
    first_offset bigint,
    unread_from bigint NOT NULL,
    last_offset bigint,
    last_checksum bigint,
    is_committed boolean NOT NULL DEFAULT false
) WITH (
    fillfactor=20
);

--- constraint outbox_position_pkey on outbox_position
ALTER TABLE outbox_position ADD CONSTRAINT outbox_position_pkey
    PRIMARY KEY (source, partition);

--- table outbox_purge_bound
CREATE TABLE outbox_purge_bound (
    slot uuid NOT NULL DEFAULT gen_random_uuid(),
    last_id bigint NOT NULL,
    done_before timestamp with time zone NOT NULL,
    aggregate_type text
);

--- constraint outbox_purge_bound_pkey on outbox_purge_bound
ALTER TABLE outbox_purge_bound ADD CONSTRAINT outbox_purge_bound_pkey
    PRIMARY KEY (slot);

--- table outbox_queue
CREATE TABLE outbox_queue (
    address text COLLATE "C" NOT NULL,
    is_inherited boolean NOT NULL DEFAULT false
);

--- constraint outbox_queue_pkey on outbox_queue
ALTER TABLE outbox_queue ADD CONSTRAINT outbox_queue_pkey
    PRIMARY KEY (address);

--- table outbox_queue_reader
CREATE TABLE outbox_queue_reader (
    queue text COLLATE "C" NOT NULL,
    inbox text COLLATE "C" NOT NULL,
    address text COLLATE "C",
    obstacle text COLLATE "C",
    checked_at timestamp with time zone NOT NULL,
    waits_since timestamp with time zone,
    waits_until timestamp with time zone
);

--- constraint outbox_queue_reader_obstacle_known on outbox_queue_reader
ALTER TABLE outbox_queue_reader ADD CONSTRAINT outbox_queue_reader_obstacle_known
    CHECK (obstacle = ANY (ARRAY['no_inbox'::text, 'old_schema'::text, 'not_reading'::text]));

--- constraint outbox_queue_reader_pkey on outbox_queue_reader
ALTER TABLE outbox_queue_reader ADD CONSTRAINT outbox_queue_reader_pkey
    PRIMARY KEY (queue, inbox);

--- table outbox_reading
CREATE TABLE outbox_reading (
    queue text COLLATE "C" NOT NULL,
    stream text COLLATE "C" NOT NULL,
    since timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_reading_pkey on outbox_reading
ALTER TABLE outbox_reading ADD CONSTRAINT outbox_reading_pkey
    PRIMARY KEY (queue, stream);

--- table outbox_received
CREATE TABLE outbox_received (
    message_id bigint NOT NULL,
    received_at timestamp with time zone NOT NULL DEFAULT now(),
    outbox_id bigint,
    source text COLLATE "C" NOT NULL,
    producer_id text COLLATE "C" NOT NULL,
    aggregate_id text COLLATE "C" NOT NULL,
    digest bytea
);

--- constraint outbox_received_pkey on outbox_received
ALTER TABLE outbox_received ADD CONSTRAINT outbox_received_pkey
    PRIMARY KEY (message_id);

--- index outbox_received_age on outbox_received
CREATE INDEX outbox_received_age ON outbox_received USING btree (received_at);

--- index outbox_received_identity on outbox_received
CREATE INDEX outbox_received_identity ON outbox_received USING btree (producer_id);

--- index outbox_received_order on outbox_received
CREATE INDEX outbox_received_order ON outbox_received USING btree (aggregate_id, source, outbox_id);

--- table outbox_received_alias
CREATE TABLE outbox_received_alias (
    message_id bigint NOT NULL,
    source text COLLATE "C" NOT NULL,
    producer_id text COLLATE "C" NOT NULL
);

--- constraint outbox_received_alias_pkey on outbox_received_alias
ALTER TABLE outbox_received_alias ADD CONSTRAINT outbox_received_alias_pkey
    PRIMARY KEY (message_id);

--- index outbox_received_alias_identity on outbox_received_alias
CREATE INDEX outbox_received_alias_identity ON outbox_received_alias USING btree (producer_id, source);

--- table outbox_received_cause
CREATE TABLE outbox_received_cause (
    message_id bigint NOT NULL,
    original_id bigint,
    handling bigint NOT NULL,
    key uuid NOT NULL,
    place integer NOT NULL,
    is_dropped boolean NOT NULL,
    sender text COLLATE "C" NOT NULL,
    source text COLLATE "C" NOT NULL,
    producer_id text COLLATE "C" NOT NULL,
    digest bytea
);

--- constraint outbox_received_cause_pkey on outbox_received_cause
ALTER TABLE outbox_received_cause ADD CONSTRAINT outbox_received_cause_pkey
    PRIMARY KEY (message_id);

--- index outbox_received_cause_contents on outbox_received_cause
CREATE INDEX outbox_received_cause_contents ON outbox_received_cause USING btree (digest)
    WHERE (digest IS NOT NULL);

--- index outbox_received_cause_place on outbox_received_cause
CREATE UNIQUE INDEX outbox_received_cause_place ON outbox_received_cause USING btree (key, place, sender)
    WHERE (original_id IS NULL);

--- index outbox_received_cause_replays on outbox_received_cause
CREATE INDEX outbox_received_cause_replays ON outbox_received_cause USING btree (original_id)
    WHERE (original_id IS NOT NULL);

--- table outbox_received_expired
CREATE TABLE outbox_received_expired (
    aggregate_id text COLLATE "C" NOT NULL,
    source text COLLATE "C" NOT NULL,
    outbox_id bigint NOT NULL
);

--- constraint outbox_received_expired_pkey on outbox_received_expired
ALTER TABLE outbox_received_expired ADD CONSTRAINT outbox_received_expired_pkey
    PRIMARY KEY (aggregate_id, source);

--- table outbox_received_horizon
CREATE TABLE outbox_received_horizon (
    source text COLLATE "C" NOT NULL,
    written_at timestamp with time zone NOT NULL
);

--- constraint outbox_received_horizon_pkey on outbox_received_horizon
ALTER TABLE outbox_received_horizon ADD CONSTRAINT outbox_received_horizon_pkey
    PRIMARY KEY (source);

--- table outbox_received_traits
CREATE TABLE outbox_received_traits (
    message_id bigint NOT NULL,
    written_at timestamp with time zone,
    body_hash bigint,
    type_hash integer,
    is_foreign boolean NOT NULL,
    external_hash bytea
);

--- constraint outbox_received_traits_pkey on outbox_received_traits
ALTER TABLE outbox_received_traits ADD CONSTRAINT outbox_received_traits_pkey
    PRIMARY KEY (message_id);

--- index outbox_received_traits_body on outbox_received_traits
CREATE INDEX outbox_received_traits_body ON outbox_received_traits USING btree (is_foreign, body_hash, message_id);

--- table outbox_reconciliation
CREATE TABLE outbox_reconciliation (
    consumer text COLLATE "C" NOT NULL,
    finished_at timestamp with time zone NOT NULL DEFAULT now(),
    next_at timestamp with time zone NOT NULL,
    compared bigint NOT NULL,
    differences bigint NOT NULL
);

--- constraint outbox_reconciliation_pkey on outbox_reconciliation
ALTER TABLE outbox_reconciliation ADD CONSTRAINT outbox_reconciliation_pkey
    PRIMARY KEY (consumer);

--- table outbox_remote_type
CREATE TABLE outbox_remote_type (
    aggregate_type text NOT NULL,
    event_type text NOT NULL
);

--- constraint outbox_remote_type_pkey on outbox_remote_type
ALTER TABLE outbox_remote_type ADD CONSTRAINT outbox_remote_type_pkey
    PRIMARY KEY (aggregate_type, event_type);

--- table outbox_reopened
CREATE TABLE outbox_reopened (
    aggregate_id text COLLATE "C" NOT NULL,
    message_id bigint NOT NULL,
    entry uuid NOT NULL DEFAULT gen_random_uuid()
);

--- constraint outbox_reopened_pkey on outbox_reopened
ALTER TABLE outbox_reopened ADD CONSTRAINT outbox_reopened_pkey
    PRIMARY KEY (aggregate_id, entry);

--- table outbox_reordered
CREATE TABLE outbox_reordered (
    former_id bigint NOT NULL,
    message_id bigint NOT NULL,
    key_revision integer
);

--- constraint outbox_reordered_pkey on outbox_reordered
ALTER TABLE outbox_reordered ADD CONSTRAINT outbox_reordered_pkey
    PRIMARY KEY (former_id);

--- index outbox_reordered_message on outbox_reordered
CREATE INDEX outbox_reordered_message ON outbox_reordered USING btree (message_id);

--- table outbox_repeat
CREATE TABLE outbox_repeat (
    message_id bigint NOT NULL,
    number integer NOT NULL,
    deliveries bigint NOT NULL DEFAULT 1,
    last_at timestamp with time zone NOT NULL DEFAULT now(),
    body_hash bytea NOT NULL,
    body text
);

--- constraint outbox_repeat_pkey on outbox_repeat
ALTER TABLE outbox_repeat ADD CONSTRAINT outbox_repeat_pkey
    PRIMARY KEY (message_id, number);

--- table outbox_replaced
CREATE TABLE outbox_replaced (
    message_id bigint NOT NULL,
    audit_id bigint NOT NULL,
    payload jsonb,
    headers jsonb,
    original_fields jsonb,
    original_payload text,
    original_headers text
);

--- constraint outbox_replaced_needs_newer_program on outbox_replaced
ALTER TABLE outbox_replaced ADD CONSTRAINT outbox_replaced_needs_newer_program
    CHECK ((headers ->> 'outbox:body'::text) IS NULL OR (headers ->> 'outbox:body'::text) = 'text'::text
        AND payload IS NOT NULL);

--- constraint outbox_replaced_pkey on outbox_replaced
ALTER TABLE outbox_replaced ADD CONSTRAINT outbox_replaced_pkey
    PRIMARY KEY (message_id, audit_id);

--- table outbox_resend
CREATE TABLE outbox_resend (
    id bigint NOT NULL,
    state text NOT NULL DEFAULT 'draft'::text,
    queue_url text,
    queue text,
    source text,
    holds boolean NOT NULL,
    rate bigint NOT NULL,
    reason text NOT NULL,
    started_by text NOT NULL,
    started_at timestamp with time zone NOT NULL DEFAULT now(),
    finished_at timestamp with time zone,
    purged_before timestamp with time zone,
    lease_until timestamp with time zone,
    lease_version bigint NOT NULL DEFAULT 0,
    selected bigint NOT NULL DEFAULT 0,
    resent bigint NOT NULL DEFAULT 0,
    purged bigint NOT NULL DEFAULT 0,
    erased bigint NOT NULL DEFAULT 0,
    unsendable bigint NOT NULL DEFAULT 0
) WITH (
    fillfactor=50
);

--- constraint outbox_resend_pkey on outbox_resend
ALTER TABLE outbox_resend ADD CONSTRAINT outbox_resend_pkey
    PRIMARY KEY (id);

--- constraint outbox_resend_state_known on outbox_resend
ALTER TABLE outbox_resend ADD CONSTRAINT outbox_resend_state_known
    CHECK (state = ANY (ARRAY['draft'::text, 'running'::text, 'done'::text, 'cancelled'::text]));

--- index outbox_resend_running on outbox_resend
CREATE UNIQUE INDEX outbox_resend_running ON outbox_resend USING btree (COALESCE(queue, ''::text))
    WHERE (state = 'running'::text);

--- table outbox_resend_item
CREATE TABLE outbox_resend_item (
    message_id bigint NOT NULL,
    resend_id bigint NOT NULL,
    copy_id bigint,
    finished_at timestamp with time zone,
    aggregate_id text COLLATE "C" NOT NULL,
    result text COLLATE "C" NOT NULL DEFAULT 'pending'::text
);

--- constraint outbox_resend_item_pkey on outbox_resend_item
ALTER TABLE outbox_resend_item ADD CONSTRAINT outbox_resend_item_pkey
    PRIMARY KEY (message_id, resend_id);

--- constraint outbox_resend_item_result_known on outbox_resend_item
ALTER TABLE outbox_resend_item ADD CONSTRAINT outbox_resend_item_result_known
    CHECK (result = ANY (ARRAY['pending'::text, 'resent'::text, 'purged'::text, 'erased'::text, 'unsendable'::text]));

--- index outbox_resend_item_order on outbox_resend_item
CREATE INDEX outbox_resend_item_order ON outbox_resend_item USING btree (resend_id, result, aggregate_id, message_id)
    WHERE (aggregate_id <> ''::text);

--- table outbox_response
CREATE TABLE outbox_response (
    message_id bigint NOT NULL,
    kind text COLLATE "C" NOT NULL,
    lease_version bigint NOT NULL DEFAULT 0
);

--- constraint outbox_response_kind_known on outbox_response
ALTER TABLE outbox_response ADD CONSTRAINT outbox_response_kind_known
    CHECK (kind = ANY (ARRAY['success'::text, 'refusal'::text, 'timeout'::text]));

--- constraint outbox_response_pkey on outbox_response
ALTER TABLE outbox_response ADD CONSTRAINT outbox_response_pkey
    PRIMARY KEY (message_id, kind, lease_version);

--- table outbox_restore
CREATE TABLE outbox_restore (
    noted_at timestamp with time zone NOT NULL DEFAULT clock_timestamp(),
    backup_time timestamp with time zone,
    arrives_until timestamp with time zone NOT NULL
);

--- constraint outbox_restore_pkey on outbox_restore
ALTER TABLE outbox_restore ADD CONSTRAINT outbox_restore_pkey
    PRIMARY KEY (noted_at);

--- table outbox_sample
CREATE TABLE outbox_sample (
    one boolean NOT NULL DEFAULT true,
    taken_at timestamp with time zone NOT NULL DEFAULT '1970-01-01 00:00:00+00'::timestamp with time zone,
    took_seconds double precision NOT NULL DEFAULT 0,
    pending bigint NOT NULL DEFAULT 0,
    processing bigint NOT NULL DEFAULT 0,
    done bigint NOT NULL DEFAULT 0,
    dead bigint NOT NULL DEFAULT 0,
    parked bigint NOT NULL DEFAULT 0,
    expired_leases bigint NOT NULL DEFAULT 0,
    gated_aggregates bigint NOT NULL DEFAULT 0,
    waiting_behind_gates bigint NOT NULL DEFAULT 0,
    by_attempts bigint[] NOT NULL DEFAULT '{0,0,0,0,0,0,0}'::bigint[],
    highest_attempts integer NOT NULL DEFAULT 0,
    oldest_pending_at timestamp with time zone,
    oldest_due_at timestamp with time zone,
    oldest_gate_at timestamp with time zone,
    oldest_done_at timestamp with time zone,
    purged bigint NOT NULL DEFAULT 0,
    held_aggregates bigint NOT NULL DEFAULT 0,
    purging_until timestamp with time zone NOT NULL DEFAULT '1970-01-01 00:00:00+00'::timestamp with time zone,
    compared_at timestamp with time zone NOT NULL DEFAULT '-infinity'::timestamp with time zone,
    compared_id bigint NOT NULL DEFAULT 0
) WITH (
    fillfactor=10
);

--- constraint outbox_sample_one_row on outbox_sample
ALTER TABLE outbox_sample ADD CONSTRAINT outbox_sample_one_row
    CHECK (one);

--- constraint outbox_sample_pkey on outbox_sample
ALTER TABLE outbox_sample ADD CONSTRAINT outbox_sample_pkey
    PRIMARY KEY (one);

--- table outbox_sample_history
CREATE TABLE outbox_sample_history (
    slot integer NOT NULL,
    taken_at timestamp with time zone NOT NULL,
    waiting bigint NOT NULL,
    gated_aggregates bigint NOT NULL,
    oldest_pending_seconds double precision NOT NULL,
    sent_per_second double precision NOT NULL,
    blocked_without_gate bigint NOT NULL DEFAULT 0,
    failures_per_second double precision NOT NULL DEFAULT 0
) WITH (
    fillfactor=50
);

--- constraint outbox_sample_history_bounded on outbox_sample_history
ALTER TABLE outbox_sample_history ADD CONSTRAINT outbox_sample_history_bounded
    CHECK (slot >= 0
        AND slot < 360);

--- constraint outbox_sample_history_pkey on outbox_sample_history
ALTER TABLE outbox_sample_history ADD CONSTRAINT outbox_sample_history_pkey
    PRIMARY KEY (slot);

--- table outbox_schedule
CREATE TABLE outbox_schedule (
    key text COLLATE "C" NOT NULL,
    inbox_source text NOT NULL,
    lease_version bigint NOT NULL DEFAULT 0,
    lease_until timestamp with time zone NOT NULL DEFAULT now(),
    progress jsonb,
    expired_before timestamp with time zone
);

--- constraint outbox_schedule_pkey on outbox_schedule
ALTER TABLE outbox_schedule ADD CONSTRAINT outbox_schedule_pkey
    PRIMARY KEY (key);

--- sequence outbox_server
CREATE SEQUENCE IF NOT EXISTS outbox_server;
ALTER SEQUENCE outbox_server AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_server SET LOGGED;

--- sequence outbox_server_since
CREATE SEQUENCE IF NOT EXISTS outbox_server_since;
ALTER SEQUENCE outbox_server_since AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_server_since SET LOGGED;

--- table outbox_service
CREATE TABLE outbox_service (
    name text COLLATE "C" NOT NULL,
    runs_functions boolean NOT NULL DEFAULT false,
    recorded_at timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_service_pkey on outbox_service
ALTER TABLE outbox_service ADD CONSTRAINT outbox_service_pkey
    PRIMARY KEY (name);

--- table outbox_skip_notice
CREATE TABLE outbox_skip_notice (
    message_id bigint NOT NULL
);

--- constraint outbox_skip_notice_pkey on outbox_skip_notice
ALTER TABLE outbox_skip_notice ADD CONSTRAINT outbox_skip_notice_pkey
    PRIMARY KEY (message_id);

--- sequence outbox_sleep
CREATE SEQUENCE IF NOT EXISTS outbox_sleep;
ALTER SEQUENCE outbox_sleep AS bigint INCREMENT 1
    MINVALUE 1 MAXVALUE 9223372036854775807 CACHE 1 NO CYCLE;
ALTER SEQUENCE outbox_sleep SET LOGGED;

--- table outbox_source_period
CREATE TABLE outbox_source_period (
    source text COLLATE "C" NOT NULL,
    started_at timestamp with time zone NOT NULL DEFAULT now(),
    ends_at timestamp with time zone NOT NULL
) WITH (
    fillfactor=50
);

--- constraint outbox_source_period_pkey on outbox_source_period
ALTER TABLE outbox_source_period ADD CONSTRAINT outbox_source_period_pkey
    PRIMARY KEY (source, started_at);

--- table outbox_subscription
CREATE TABLE outbox_subscription (
    event_type text COLLATE "C" NOT NULL,
    since timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_subscription_pkey on outbox_subscription
ALTER TABLE outbox_subscription ADD CONSTRAINT outbox_subscription_pkey
    PRIMARY KEY (event_type);

--- table outbox_topic
CREATE TABLE outbox_topic (
    name text COLLATE "C" NOT NULL,
    cluster text NOT NULL,
    partitions integer NOT NULL
);

--- constraint outbox_topic_pkey on outbox_topic
ALTER TABLE outbox_topic ADD CONSTRAINT outbox_topic_pkey
    PRIMARY KEY (name);

--- table outbox_unhandled
CREATE TABLE outbox_unhandled (
    message_id bigint NOT NULL,
    event_type text COLLATE "C" NOT NULL
);

--- constraint outbox_unhandled_pkey on outbox_unhandled
ALTER TABLE outbox_unhandled ADD CONSTRAINT outbox_unhandled_pkey
    PRIMARY KEY (message_id);

--- index outbox_unhandled_type on outbox_unhandled
CREATE INDEX outbox_unhandled_type ON outbox_unhandled USING btree (event_type, message_id);

--- table outbox_wait
CREATE TABLE outbox_wait (
    aggregate_id text COLLATE "C" NOT NULL,
    message_id bigint NOT NULL,
    since timestamp with time zone NOT NULL DEFAULT now()
);

--- constraint outbox_wait_pkey on outbox_wait
ALTER TABLE outbox_wait ADD CONSTRAINT outbox_wait_pkey
    PRIMARY KEY (aggregate_id);

--- table outbox_watermark
CREATE TABLE outbox_watermark (
    id text COLLATE "C" NOT NULL,
    tracked_since timestamp with time zone NOT NULL,
    complete_until timestamp with time zone NOT NULL,
    written_at timestamp with time zone NOT NULL,
    event_types text[] NOT NULL,
    approved_key text
) WITH (
    fillfactor=20
);

--- constraint outbox_watermark_pkey on outbox_watermark
ALTER TABLE outbox_watermark ADD CONSTRAINT outbox_watermark_pkey
    PRIMARY KEY (id);

--- view outbox_new_message
CREATE OR REPLACE VIEW outbox_new_message AS
 SELECT NULL::bigint AS id,
    NULL::text AS aggregate_type,
    NULL::text AS aggregate_id,
    NULL::text AS event_type,
    NULL::jsonb AS payload,
    NULL::jsonb AS headers,
    NULL::timestamp with time zone AS available_at,
    NULL::boolean AS ordered,
    NULL::timestamp with time zone AS created_at
  WHERE false;

--- function outbox_accept_server(integer, text, timestamp with time zone, timestamp with time zone, text, timestamp with time zone, jsonb, text)
CREATE OR REPLACE FUNCTION outbox_accept_server(consumer integer, known_key text, suspected timestamp with time zone, read_on timestamp with time zone, new_key text, complete_until timestamp with time zone, loss jsonb, dispatcher text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    lost CONSTANT bigint := coalesce((loss ->> 'messages')::bigint, 0);
    inbox_name text;
BEGIN
    IF NOT outbox_lock_consumer(consumer, known_key, suspected, read_on) THEN
        RETURN false;
    END IF;
    UPDATE outbox_direct_consumer AS c
    SET server_key = new_key, next_key = NULL, suspected_at = NULL, waits_for = NULL,
        former_key = CASE WHEN new_key = c.server_key THEN c.former_key WHEN loss IS NOT NULL THEN c.server_key END,
        watermark = complete_until, healed_messages = c.healed_messages + lost,
        healed_at = CASE WHEN lost > 0 THEN now() ELSE c.healed_at END
    WHERE c.id = consumer
    RETURNING c.inbox INTO inbox_name;
    IF lost > 0 THEN
        INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
        VALUES (dispatcher, 'heal', 'queue', inbox_name, 'its database has lost commits',
                jsonb_build_object('complete_until', complete_until), loss);
    END IF;
    RETURN true;
END
$function$;

--- function outbox_add_consumer(text, text[], timestamp with time zone, text, text)
CREATE OR REPLACE FUNCTION outbox_add_consumer(inbox_name text, type_names text[], start timestamp with time zone, operator_name text, why text)
 RETURNS text[]
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    consumer integer;
    added text[];
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT c.id INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.next_name)
    ORDER BY c.inbox = inbox_name DESC;
    added := ARRAY(
        SELECT DISTINCT t.name FROM unnest(type_names) AS t (name)
        WHERE NOT EXISTS (SELECT FROM outbox_direct_route AS r
                          WHERE r.consumer_id = consumer AND r.aggregate_type IN (t.name, '') AND r.since <= start)
        ORDER BY t.name);
    IF added = '{}' THEN
        RETURN added;
    ELSIF consumer IS NULL THEN
        INSERT INTO outbox_direct_consumer (inbox) VALUES (inbox_name) RETURNING id INTO consumer;
    END IF;
    PERFORM outbox_fall_behind(c.inbox) FROM outbox_direct_consumer AS c WHERE c.id = consumer;
    INSERT INTO outbox_direct_route (consumer_id, aggregate_type, since, is_declared, is_routed, unlisted_since)
    SELECT consumer, unnest(added), start, true, false, start
    ON CONFLICT (consumer_id, aggregate_type) DO UPDATE
    SET since = start, is_declared = true, unlisted_since = start, unlisted_after = 0;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'add', 'queue', inbox_name, why, '{}',
            jsonb_build_object('aggregate_types', added, 'since', start));
    RETURN added;
END
$function$;

--- function outbox_add_debts(integer, timestamp with time zone, bigint[])
CREATE OR REPLACE FUNCTION outbox_add_debts(consumer integer, owed_since timestamp with time zone, ids bigint[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    INSERT INTO outbox_debt (consumer_id, aggregate_id, message_id, source, moved_to, owed_at)
    SELECT consumer, m.aggregate_id, m.id,
           (SELECT p.source FROM outbox_source_period AS p
            WHERE m.done_at BETWEEN p.started_at AND p.ends_at
            ORDER BY p.started_at DESC LIMIT 1),
           (SELECT e.after ->> 'moved_to' FROM outbox_audit AS e
            WHERE e.kind = 'aggregate' AND e.name = m.aggregate_id AND e.action = 'hold'
              AND e.after ? 'moved_to' AND e.answered_at >= m.created_at
            -- Plain `e.id` could select a scan of the primary key.
            ORDER BY e.id + 0 LIMIT 1),
           greatest(owed_since, coalesce(m.done_at, now()))
    FROM outbox AS m
    WHERE m.id = ANY (ids)
    ORDER BY m.aggregate_id, m.id
    ON CONFLICT DO NOTHING;
END
$function$;

--- function outbox_admit(text, text[])
CREATE OR REPLACE FUNCTION outbox_admit(own_source text, addresses text[])
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    pause text;
BEGIN
    PERFORM outbox_settle_move();
    pause := outbox_pause(own_source, addresses);
    IF pause IS NOT NULL THEN
        RAISE EXCEPTION '%', pause USING ERRCODE = 'OBOX2';
    END IF;

    IF NOT addresses <@ ARRAY(SELECT q.address COLLATE "default" FROM outbox_queue AS q) THEN
        INSERT INTO outbox_queue (address) SELECT DISTINCT unnest(addresses) ORDER BY 1 ON CONFLICT DO NOTHING;
    END IF;
END
$function$;

--- function outbox_admit_service(text, text[], boolean)
CREATE OR REPLACE FUNCTION outbox_admit_service(service text, former_names text[], may_share boolean)
 RETURNS text[]
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    own_names CONSTANT text[] := array_append(former_names, service);
    owners text[];
BEGIN
    IF EXISTS (SELECT FROM outbox_service AS s WHERE s.name = service AND s.runs_functions) THEN
        RETURN '{}';
    END IF;

    -- Of two services that start together, the second sees the first.
    LOCK TABLE outbox_service IN SHARE ROW EXCLUSIVE MODE;
    owners := ARRAY(SELECT s.name FROM outbox_service AS s WHERE s.runs_functions ORDER BY s.name);
    IF owners = '{}' THEN
        -- A service of 0.9.0 that has started since the migration has only its lease.
        owners := ARRAY(SELECT DISTINCT d.service FROM outbox_destination AS d
                        WHERE d.service IS NOT NULL AND d.routes_until > now() ORDER BY d.service);
    END IF;
    IF owners <> '{}' AND NOT owners && own_names AND NOT may_share THEN
        RETURN owners;
    END IF;

    INSERT INTO outbox_service (name, runs_functions)
    SELECT DISTINCT admitted, true FROM unnest(owners || own_names) AS admitted
    ON CONFLICT (name) DO UPDATE SET runs_functions = true;
    RETURN '{}';
END
$function$;

--- function outbox_adopt_is_new(text, text, text)
CREATE OR REPLACE FUNCTION outbox_adopt_is_new(operation text, old_state text, new_state text)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    -- An UPDATE that moves a row to another partition fires AFTER DELETE, then AFTER INSERT.
    -- A real INSERT fires BEFORE INSERT in between, which clears this setting.
    IF operation = 'DELETE' THEN
        PERFORM set_config('outbox.adopt_deleted', '-' || old_state, true);
        RETURN false;
    ELSIF operation = 'INSERT' THEN
        old_state := substr(nullif(current_setting('outbox.adopt_deleted', true), ''), 2);
        IF old_state IS NULL THEN
            RETURN new_state <> '';
        END IF;
        PERFORM set_config('outbox.adopt_deleted', '', true);
        IF old_state <> '' AND new_state <> '' THEN
            RETURN split_part(old_state, ' ', 2) <> split_part(new_state, ' ', 2);
        END IF;
    END IF;

    IF old_state = '' AND new_state <> '' THEN
        RETURN NOT EXISTS (SELECT FROM outbox_adopt_forwarded AS f
                           WHERE f.row_key = split_part(new_state, ' ', 1)
                             AND f.fingerprint = split_part(new_state, ' ', 2));
    ELSIF old_state NOT IN ('', '?') AND new_state = '' THEN
        INSERT INTO outbox_adopt_forwarded (row_key, fingerprint)
        VALUES (split_part(old_state, ' ', 1), split_part(old_state, ' ', 2))
        ON CONFLICT (row_key) DO UPDATE SET fingerprint = excluded.fingerprint, recorded_at = now();
        -- At stricter levels, this could cause a serialization failure.
        IF current_setting('transaction_isolation') = 'read committed' THEN
            DELETE FROM outbox_adopt_forwarded
            WHERE row_key = ANY (ARRAY(
                SELECT f.row_key FROM outbox_adopt_forwarded AS f
                WHERE f.recorded_at < now() - interval '30 days'
                ORDER BY f.recorded_at LIMIT 10 FOR UPDATE SKIP LOCKED));
        END IF;
    END IF;
    RETURN false;
END
$function$;

--- function outbox_adopt_lock(text[])
CREATE OR REPLACE FUNCTION outbox_adopt_lock(aggregate_ids text[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    application CONSTANT name := current_setting('application_name');
    setting text;
BEGIN
    INSERT INTO outbox_guard (aggregate_id)
    SELECT sorted.id
    FROM (SELECT DISTINCT a.id COLLATE "C" AS id
          FROM unnest(aggregate_ids) AS a (id)
          WHERE octet_length(a.id) BETWEEN 1 AND 512
          ORDER BY 1
          OFFSET 0) AS sorted
    WHERE set_config('application_name',
                     ('guard: ' || sorted.id || ' | ' || application::text)::name, true) IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    setting := set_config('application_name', application, true);
END
$function$;

--- function outbox_adopt_map(regclass, text, text[])
CREATE OR REPLACE FUNCTION outbox_adopt_map(source regclass, written text, expressions text[], OUT parts text[], OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
AS $function$
DECLARE
    expression text;
BEGIN
    EXECUTE format('SELECT ARRAY[(%s)::text] FROM unnest(ARRAY[$1::%s]) AS r',
                   array_to_string(expressions, ')::text, ('), source)
    INTO parts USING written;
EXCEPTION WHEN transaction_rollback THEN
    RAISE;
WHEN OTHERS OR assert_failure THEN
    -- Other errors can quote the row's content.
    problem := CASE left(SQLSTATE, 2)
        WHEN '42' THEN SQLERRM
        WHEN '22' THEN regexp_replace(SQLERRM, '["«»:].*', '...')
        ELSE 'SQLSTATE ' || SQLSTATE END;
    IF cardinality(expressions) > 1 THEN
        FOREACH expression IN ARRAY expressions LOOP
            parts := parts || (outbox_adopt_map(source, written, ARRAY[expression])).parts[1];
        END LOOP;
    END IF;
END
$function$;

--- function outbox_adopt_row(regclass, text, text[])
CREATE OR REPLACE FUNCTION outbox_adopt_row(source regclass, written text, expressions text[])
 RETURNS bigint
 LANGUAGE plpgsql
AS $function$
DECLARE
    parts text[];
    problem text;
BEGIN
    SELECT m.parts, m.problem INTO parts, problem
    FROM outbox_adopt_map(source, written, expressions) AS m;
    IF parts[9] = 'false' THEN
        RETURN NULL;
    END IF;
    IF problem IS NOT NULL THEN
        problem := format('the mapping of %s failed (%s), so the whole row was kept', source, problem);
        parts[4] := coalesce((outbox_adopt_map(source, written, '{to_json(r.*)}')).parts[1], written);
    END IF;
    RETURN outbox_enqueue_or_gate(
        parts[1], parts[2], parts[3], parts[4], coalesce(parts[5], '{}'),
        coalesce(parts[6]::timestamptz, now()), coalesce(parts[7]::boolean, true),
        parts[8]::boolean, problem);
END
$function$;

--- function outbox_advance_ids(boolean, bigint)
CREATE OR REPLACE FUNCTION outbox_advance_ids(is_forced boolean, minimum bigint DEFAULT 0)
 RETURNS bigint
 LANGUAGE plpgsql
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    -- setval() is unconditional, so its target must be ahead of statements that are running.
    margin CONSTANT bigint := 1000000;
    max_wait CONSTANT bigint := 5000000;
    is_same_server boolean;
    used bigint := pg_sequence_last_value(ids);
    reached bigint := date_part('epoch', clock_timestamp()) * 1000000;
BEGIN
    -- Before the lock, which the first producers after a restart need.
    IF is_forced AND greatest(used + margin, minimum) - reached BETWEEN 0 AND max_wait THEN
        PERFORM pg_sleep((greatest(used + margin, minimum) - reached) / 1000000.0);
    END IF;
    BEGIN
        PERFORM pg_advisory_xact_lock(hashtext('outbox recover'), 'outbox'::regclass::oid::integer);
        is_same_server := coalesce(pg_sequence_last_value('outbox_server') = outbox_server_key(), false);
        IF is_same_server THEN
            used := pg_sequence_last_value(ids);
            IF NOT is_forced OR minimum BETWEEN 1 AND used THEN
                -- Another session made the jump while this one waited.
                reached := used;
                RAISE SQLSTATE 'OBOX1';
            END IF;
            reached := date_part('epoch', clock_timestamp()) * 1000000;
            IF used + margin - reached BETWEEN 0 AND max_wait THEN
                PERFORM pg_sleep((used + margin - reached) / 1000000.0);
            END IF;
            -- Sends new INSERT statements to the lock above.
            PERFORM setval('outbox_server', 1);
        ELSIF pg_sequence_last_value('outbox_server') IS NOT NULL THEN
            PERFORM setval('outbox_server_since', (date_part('epoch', clock_timestamp()) * 1000000)::bigint);
        END IF;
        used := (SELECT o.id FROM outbox AS o ORDER BY o.id DESC LIMIT 1);
        used := greatest(pg_sequence_last_value(ids), used, 0);
        reached := date_part('epoch', clock_timestamp()) * 1000000;
        -- A wrong clock stops no producer. JavaScript has no exact integer above 2^53.
        IF reached <= used OR reached >= 9007199254740992 THEN
            -- The clock does not bound the lost ids, so a recovery has to guess.
            reached := used + CASE WHEN is_same_server AND minimum > 0 THEN 0 ELSE 1000000000 END;
        END IF;
        reached := greatest(reached, minimum, CASE WHEN is_same_server THEN used + margin END);
        PERFORM setval(ids, reached);
        PERFORM setval('outbox_server', outbox_server_key());
        RAISE LOG 'outbox: message ids continue from %, ahead of all that a failover or a restore '
            'may have lost', reached + 1;
        -- The rollback releases the lock before the producer commits. Sequences keep their values.
        RAISE SQLSTATE 'OBOX1';
    EXCEPTION WHEN SQLSTATE 'OBOX1' THEN
    END;
    RETURN reached + 1;
END
$function$;

--- function outbox_advance_positions(jsonb)
CREATE OR REPLACE FUNCTION outbox_advance_positions(changes jsonb)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    c record;
    after outbox_position;
BEGIN
    FOR c IN
        SELECT * FROM jsonb_to_recordset(changes)
            AS e (source text, partition integer, before jsonb, after jsonb, gap jsonb)
        ORDER BY e.source COLLATE "C", e.partition
    LOOP
        after := jsonb_populate_record(NULL::outbox_position, c.after);
        IF c.before IS NULL THEN
            INSERT INTO outbox_position (source, partition, next_offset, first_offset, unread_from)
            VALUES (c.source, c.partition, after.next_offset, after.first_offset, after.unread_from)
            ON CONFLICT DO NOTHING;
        ELSE
            UPDATE outbox_position AS p
            SET next_offset = after.next_offset, first_offset = after.first_offset,
                unread_from = after.unread_from, last_offset = after.last_offset,
                last_checksum = after.last_checksum, is_committed = after.is_committed
            WHERE p.source = c.source AND p.partition = c.partition
              AND p.next_offset = (c.before ->> 'next_offset')::bigint
              AND p.last_checksum IS NOT DISTINCT FROM (c.before ->> 'last_checksum')::bigint;
        END IF;
        IF NOT FOUND THEN
            RAISE no_data_found;
        END IF;
        IF c.gap IS NOT NULL THEN
            INSERT INTO outbox_gap AS g (source, partition, cause, from_offset, offsets)
            VALUES (c.source, c.partition, c.gap ->> 'cause', (c.gap ->> 'from_offset')::bigint,
                    (c.gap ->> 'offsets')::bigint)
            ON CONFLICT (source, partition, cause) DO UPDATE SET offsets = g.offsets + excluded.offsets;
        END IF;
    END LOOP;
    RETURN true;
EXCEPTION WHEN no_data_found THEN
    RETURN false;
END
$function$;

--- function outbox_aggregate_is_owed(text)
CREATE OR REPLACE FUNCTION outbox_aggregate_is_owed(aggregate text)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.behind_since IS NOT NULL) THEN
        RETURN false;
    END IF;
    RETURN EXISTS (SELECT FROM outbox_owed(ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE o.aggregate_id = aggregate COLLATE "C" AND o.status LIKE 'done')));
END
$function$;

--- function outbox_append_copy(outbox, bigint)
CREATE OR REPLACE FUNCTION outbox_append_copy(m outbox, label bigint)
 RETURNS bigint
 LANGUAGE plpgsql
AS $function$
DECLARE
    copy_id bigint;
    setting text;
BEGIN
    IF m.ordered THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        -- The trigger outbox_unordered appends the new id.
        m.aggregate_id := regexp_replace(m.aggregate_id, '#[0-9]+$', '');
    END IF;
    m.headers := m.headers - 'outbox-cause' || jsonb_strip_nulls(jsonb_build_object(
        'outbox-original-id', coalesce(m.headers ->> 'outbox:id', m.id::text),
        'outbox:id', (m.headers ->> 'outbox:id') || '-again-' || label));
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, ordered)
    VALUES (m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.ordered)
    RETURNING id INTO copy_id;
    setting := set_config('outbox.guarded', '', true);
    INSERT INTO outbox_received (message_id, source, producer_id, aggregate_id, digest)
    SELECT copy_id, r.source, m.headers ->> 'outbox:id', r.aggregate_id, r.digest
    FROM outbox_received AS r WHERE r.message_id = m.id;
    RETURN copy_id;
END
$function$;

--- function outbox_apply(text)
CREATE OR REPLACE FUNCTION outbox_apply(idempotency_key text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET lock_timeout TO '500ms'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    key CONSTANT text COLLATE "C" := idempotency_key;
    own_source CONSTANT text COLLATE "C" :=
        coalesce((SELECT i.source FROM outbox_identity AS i), outbox_apply_lost_source(key));
    suffix CONSTANT text COLLATE "C" := substr(key, length(own_source) + 2);
    wanted bigint;
    key_revision integer;
    moved_to bigint;
    aggregate text COLLATE "C";
    lock_key bigint;
    last_applied bigint;
    is_next boolean;
    predecessor bigint;
    message record;
    first_identity jsonb;
    applied record;
    is_earlier_statement boolean;
    callers text;
    -- An assignment costs less than PERFORM.
    setting text;
    required_types text[];
BEGIN
    -- A pattern with counted repetitions would take a tenth of this function's time.
    IF (starts_with(key, own_source || '-') AND suffix ~ '^[0-9]+(?:-r[0-9]+)?$'
        AND length(split_part(suffix, '-r', 1)) <= 18 AND length(split_part(suffix, '-r', 2)) <= 9) IS NOT TRUE
    THEN
        PERFORM outbox_apply_reject_key(key, own_source);
    END IF;
    wanted := split_part(suffix, '-r', 1);
    key_revision := '0' || split_part(suffix, '-r', 2);

    SELECT o.aggregate_id,
           (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
    INTO aggregate, last_applied FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        moved_to := outbox_apply_moved(wanted, key_revision);
        IF moved_to IS NOT NULL THEN
            -- The kept key stands for the first revision under the new id.
            wanted := moved_to;
            key_revision := 0;
            SELECT o.aggregate_id,
                   (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = o.aggregate_id)
            INTO aggregate, last_applied FROM outbox AS o WHERE o.id = wanted;
        END IF;
    END IF;
    lock_key := outbox_apply_lock(aggregate);
    IF NOT pg_try_advisory_xact_lock(lock_key) THEN
        PERFORM outbox_apply_wait(wanted, lock_key);
    END IF;
    -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization
    -- failure.
    INSERT INTO outbox_applied_last AS l (aggregate_id, message_id)
    SELECT aggregate, wanted WHERE aggregate IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
    WHERE l.message_id < excluded.message_id;
    is_next := FOUND;

    SELECT o.aggregate_id, o.aggregate_type, o.skip_reason, o.headers ->> 'outbox-cause' AS cause_header,
           o.headers ->> 'outbox:source' AS source, o.headers ->> 'outbox:id' AS producer_id,
           CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version,
           CASE WHEN o.key_id IS NULL THEN o.revision ELSE 0 END AS revision, o.reapplications,
           EXISTS (SELECT FROM outbox_call AS c WHERE c.message_id = wanted) AS has_call
    INTO message FROM outbox AS o WHERE o.id = wanted;
    IF NOT FOUND THEN
        PERFORM outbox_apply_reject(wanted, 'is unknown or was purged: roll back, and check that the '
            'handler uses the database of the inbox');
    ELSIF message.skip_reason IS NOT NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was skipped by an operator: roll back');
    ELSIF message.revision <> key_revision THEN
        PERFORM outbox_apply_reject(wanted, 'was retried or replaced by an operator, so this request is '
            'stale: roll back');
    END IF;

    -- Only a received message has a source. Any other is in an outbox.
    IF message.source IS NULL THEN
        required_types := outbox_required_types();
        IF message.aggregate_type = ANY (required_types) THEN
            message.source := own_source;
            message.producer_id := wanted;
            first_identity := outbox_own_identity(wanted, message.cause_header);
            is_next := is_next OR outbox_apply_admits_late(wanted);
        END IF;
    ELSE
        SELECT jsonb_build_array(c.sender, c.key, c.place) INTO first_identity
        FROM outbox_received_cause AS c WHERE c.message_id = wanted AND c.original_id IS NULL;
    END IF;

    -- In the usual case, the message is later than all that its aggregate has applied.
    IF is_next THEN
        -- In an outbox, a predecessor that goes elsewhere has no record.
        SELECT p.id INTO predecessor FROM outbox AS p
        WHERE (p.aggregate_id, p.id) > (message.aggregate_id, coalesce(last_applied, 0))
          AND (p.aggregate_id, p.id) < (message.aggregate_id, wanted)
          AND p.status IN ('pending', 'processing', 'dead')
          AND (required_types <> '{}' AND p.aggregate_type <> ALL (required_types)) IS NOT TRUE
        ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1;
        IF FOUND THEN
            -- A request with a kept key may be from before the move, and must not pass the late message.
            IF required_types <> '{}' OR moved_to IS NOT NULL OR outbox_requires_apply() THEN
                PERFORM outbox_apply_check_predecessor(wanted, predecessor);
            END IF;
        END IF;
        IF message.has_call THEN
            PERFORM outbox_apply_call(wanted, message.lease_version);
        END IF;
        INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
        VALUES (wanted, key_revision, message.aggregate_id, message.lease_version,
                pg_current_xact_id());
        -- The dispatcher trusts the response, so a crash must not undo the commit.
        IF current_setting('synchronous_commit') = 'off' THEN
            PERFORM set_config('synchronous_commit', 'on', true);
        END IF;
        setting := set_config('outbox.cause', outbox_apply_cause(
            message.source, message.producer_id, first_identity, message.reapplications), true);
        RETURN true;
    END IF;

    SELECT a.revision, a.transaction_id, a.applied_at INTO applied
    FROM outbox_applied AS a WHERE a.message_id = wanted;
    IF applied.transaction_id = pg_current_xact_id_if_assigned() THEN
        -- A statement calls this once for each row, and again after it has waited for a row. Only
        -- this function has that statement's snapshot, so the next line cannot move into another.
        is_earlier_statement := outbox_statement_sees_record(wanted);
        GET DIAGNOSTICS callers = PG_CONTEXT;
        IF is_earlier_statement AND applied.applied_at >= statement_timestamp()
            AND strpos(callers, E'\n') > 0
        THEN
            PERFORM outbox_apply_check_wrapper(wanted, callers);
        END IF;
        RETURN NOT is_earlier_statement;
    END IF;
    RETURN outbox_apply_duplicate(wanted, applied.revision, ARRAY(
        SELECT a.action FROM outbox_audit AS a
        WHERE message.revision > 0 AND a.kind = 'message' AND a.name = wanted::text AND a.action IN ('retry', 'replace')
        -- Plain `a.id` could select a scan of the primary key.
        ORDER BY a.id + 0));
END
$function$;

--- function outbox_apply_admits_late(bigint)
CREATE OR REPLACE FUNCTION outbox_apply_admits_late(wanted bigint)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted)
        OR (SELECT o.status FROM outbox AS o WHERE o.id = wanted) = 'done'
    THEN
        RETURN false;
    ELSIF NOT EXISTS (SELECT FROM outbox_audit AS a
                      WHERE a.kind = 'message' AND a.name = wanted::text
                        AND a.action IN ('retry', 'reschedule')) THEN
        PERFORM outbox_apply_reject(wanted, 'was committed after a later message of its aggregate was '
            'applied: retry it to apply it out of order, or skip it. `outbox migrate` restores the order guard');
    END IF;
    RETURN true;
END
$function$;

--- function outbox_apply_again(bigint[], bigint[], text, text)
CREATE OR REPLACE FUNCTION outbox_apply_again(ids bigint[], lease_versions bigint[], operator_name text, why text)
 RETURNS SETOF bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '5s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    seen record;
    m record;
    effect text;
    copy_id bigint;
BEGIN
    FOR seen IN SELECT * FROM unnest(ids, lease_versions) AS s (id, lease_version) ORDER BY s.id LOOP
        SELECT o.aggregate_id, o.status, o.attempts, o.lease_version INTO m
        FROM outbox AS o WHERE o.id = seen.id FOR UPDATE;
        CONTINUE WHEN m.lease_version IS DISTINCT FROM seen.lease_version;
        effect := (SELECT e.effect FROM outbox_effects(ARRAY[seen.id]) AS e);
        copy_id := NULL;
        IF m.status IN ('pending', 'dead') AND effect = 'refused' THEN
            UPDATE outbox_applied_last AS l SET message_id = seen.id - 1
            WHERE l.aggregate_id = m.aggregate_id AND l.message_id = seen.id;
            DELETE FROM outbox_applied AS a WHERE a.message_id = seen.id;
            DELETE FROM outbox_response AS s WHERE s.message_id = seen.id;
        ELSIF m.status = 'done' AND effect IN ('refused', 'unapplied') THEN
            -- A done message is never reopened, since later ones may have passed it. This waits for
            -- a receiver, to which outbox_resend_copy would yield.
            INSERT INTO outbox_guard (aggregate_id) VALUES (m.aggregate_id)
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
            copy_id := (SELECT c.copy_id FROM outbox_resend_copy(seen.id, ARRAY[seen.id]) AS c);
            IF copy_id IS NULL THEN
                RAISE EXCEPTION 'message % is too large to be copied: apply it manually, then skip it',
                    seen.id USING ERRCODE = 'program_limit_exceeded';
            END IF;
            UPDATE outbox AS o SET skip_reason = format('applied again as message %s', copy_id)
            WHERE o.id = seen.id;
            RETURN NEXT copy_id;
        ELSE
            CONTINUE;
        END IF;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'reapply', 'message', seen.id::text, m.aggregate_id, why,
                jsonb_build_object('status', m.status, 'attempts', m.attempts, 'effect', effect),
                jsonb_strip_nulls(jsonb_build_object('status', m.status, 'copy_id', copy_id)));
    END LOOP;
END
$function$;

--- function outbox_apply_call(bigint, bigint)
CREATE OR REPLACE FUNCTION outbox_apply_call(wanted bigint, version bigint)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    is_unread boolean;
BEGIN
    DELETE FROM outbox_call AS c WHERE c.message_id = wanted
    RETURNING c.answered_at IS NOT NULL AND c.lease_version <> version INTO is_unread;
    IF is_unread THEN
        PERFORM outbox_apply_reject(wanted, 'has the result of a call to a provider, which this handler would '
            'repeat: handle it with on_remote of version 0.10.0 or later, or skip it');
    END IF;
END
$function$;

--- function outbox_apply_cause(text, text, jsonb, integer)
CREATE OR REPLACE FUNCTION outbox_apply_cause(source text, producer_id text, first_identity jsonb, reapplications integer)
 RETURNS text
 LANGUAGE sql
AS $function$
    SELECT jsonb_build_object(
        'source', source, 'id', producer_id,
        'identity', jsonb_build_array(
            current_schema(), coalesce(first_identity, jsonb_build_array(source, producer_id)), reapplications),
        'handling', (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)::text
$function$;

--- function outbox_apply_check_predecessor(bigint, bigint)
CREATE OR REPLACE FUNCTION outbox_apply_check_predecessor(wanted bigint, predecessor bigint)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF (SELECT e.effect FROM outbox_effects(ARRAY[predecessor]) AS e) <> 'applied' THEN
        PERFORM outbox_apply_reject(wanted, format(
            'is behind message %s, which is not applied: roll back', predecessor));
    END IF;
END
$function$;

--- function outbox_apply_check_wrapper(bigint, text)
CREATE OR REPLACE FUNCTION outbox_apply_check_wrapper(wanted bigint, callers text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    problem CONSTANT text := format('message %s was passed to outbox_apply again through a function, '
        'where only the first call is true: call that function once, not for each row', wanted);
BEGIN
    -- Each statement of the call stack is quoted after "SQL", from the innermost outward.
    IF (SELECT o.headers ->> 'outbox:source' FROM outbox AS o WHERE o.id = wanted) IS DISTINCT FROM 'test'
        OR concat(current_query(), regexp_replace(callers, '^.*\moutbox_apply\M', '')) ~*
        ('(^|\nSQL[^"\n]*")(\s|/\*([^*]|\*+[^*/])*\*+/|--[^\n]*\n|(begin|start|set)\M[^;]*;)*'
         || '(with|insert|update|delete|merge)\M')
    THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RAISE WARNING 'outbox: %', problem;
END
$function$;

--- function outbox_apply_duplicate(bigint, integer, text[])
CREATE OR REPLACE FUNCTION outbox_apply_duplicate(wanted bigint, applied_revision integer, revisions text[])
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF applied_revision IS NULL THEN
        PERFORM outbox_apply_reject(wanted, 'was not applied, but a later message of its aggregate was: '
            'roll back, and run `outbox verify` on this schema');
    ELSIF 'replace' = ANY (revisions[applied_revision + 1:]) THEN
        PERFORM outbox_apply_reject(wanted, 'was applied before an operator replaced it, so the new '
            'contents cannot be applied: roll back, and skip it');
    ELSIF cardinality(revisions) > applied_revision OR outbox_requires_apply()
        OR outbox_required_types() <> '{}'
    THEN
        PERFORM FROM outbox_effects(ARRAY[wanted]) AS e WHERE e.effect = 'refused';
        IF FOUND THEN
            PERFORM outbox_apply_reject(wanted, 'was recorded by a request that then failed, so its '
                'effect may be missing: roll back, and see `outbox status`');
        END IF;
    END IF;
    RETURN false;
END
$function$;

--- function outbox_apply_group(text, bigint[], text[])
CREATE OR REPLACE FUNCTION outbox_apply_group(own_source text, ids bigint[], aggregate_ids text[], OUT causes text[], OUT applied_before bigint[])
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    is_own CONSTANT boolean := own_source = (SELECT i.source FROM outbox_identity AS i);
    required_types CONSTANT text[] := outbox_required_types();
    own_timeout CONSTANT interval := nullif(current_setting('lock_timeout'), '0');
    lock_timeout CONSTANT interval := least('50ms', own_timeout, current_setting('deadlock_timeout')::interval / 4);
    locked text[];
    first_recorded bigint;
    -- An assignment costs less than PERFORM.
    setting text;
BEGIN
    -- A group holds many locks, so it gives way before another transaction can become a deadlock's victim.
    setting := set_config('lock_timeout', ceil(extract(epoch FROM lock_timeout) * 1000)::text, true);
    setting := set_config('outbox.group', 'on', true);
    -- The dispatcher trusts the response, so a crash must not undo the commit.
    IF current_setting('synchronous_commit') = 'off' THEN
        setting := set_config('synchronous_commit', 'on', true);
    END IF;

    -- The locks come first, so that the next statement sees what their last holders have committed.
    locked := ARRAY(
        SELECT a.id FROM (SELECT DISTINCT unnest(aggregate_ids) COLLATE "C") AS a (id)
        WHERE pg_try_advisory_xact_lock(outbox_apply_lock(a.id)));

    WITH member AS MATERIALIZED (
        SELECT m.place, m.id, m.aggregate_id COLLATE "C" AS aggregate_id, o.lease_version, o.source, o.producer_id,
               o.first_identity, o.reapplications
        FROM unnest(ids, aggregate_ids) WITH ORDINALITY AS m (id, aggregate_id, place)
        -- LIMIT keeps the conditions out of the lookup, which then uses the primary key.
        LEFT JOIN LATERAL (
            SELECT CASE o.status WHEN 'processing' THEN o.lease_version ELSE 0 END AS lease_version, o.reapplications,
                   coalesce(o.headers ->> 'outbox:source', own_source) AS source,
                   CASE WHEN o.headers ->> 'outbox:source' IS NULL THEN o.id::text
                        ELSE o.headers ->> 'outbox:id' END AS producer_id,
                   CASE WHEN o.headers ->> 'outbox:source' IS NULL
                        THEN outbox_own_identity(o.id, o.headers ->> 'outbox-cause')
                        ELSE (SELECT jsonb_build_array(c.sender, c.key, c.place) FROM outbox_received_cause AS c
                              WHERE c.message_id = o.id AND c.original_id IS NULL) END AS first_identity,
                   o.aggregate_id = m.aggregate_id COLLATE "C" AND o.skip_reason IS NULL AND o.revision = 0
                       AND o.key_id IS NULL
                       AND (o.headers ->> 'outbox:source' IS NOT NULL OR o.aggregate_type = ANY (required_types))
                       AND (SELECT true FROM outbox_call AS c WHERE c.message_id = o.id) IS NULL AS is_usual
            FROM outbox AS o WHERE o.id = m.id LIMIT 1
        ) AS o ON o.is_usual
    ), run AS MATERIALIZED (
        SELECT m.aggregate_id, array_agg(m.id) AS ids, min(m.id) AS first_id, max(m.id) AS last_id,
               (SELECT l.message_id FROM outbox_applied_last AS l WHERE l.aggregate_id = m.aggregate_id) AS before
        FROM member AS m
        GROUP BY m.aggregate_id
        HAVING is_own AND count(m.source) = count(*) AND m.aggregate_id = ANY (locked)
    ), advanced AS (
        -- If another handler has committed since a REPEATABLE READ snapshot, this is a serialization failure.
        INSERT INTO outbox_applied_last (aggregate_id, message_id)
        SELECT r.aggregate_id, r.last_id FROM run AS r
        WHERE coalesce(r.before, 0) < r.first_id AND (
            SELECT p.id FROM outbox AS p
            WHERE (p.aggregate_id, p.id) > (r.aggregate_id, coalesce(r.before, 0))
              AND (p.aggregate_id, p.id) < (r.aggregate_id, r.last_id)
              AND p.status IN ('pending', 'processing', 'dead') AND p.id <> ALL (r.ids)
            ORDER BY p.aggregate_id DESC, p.id DESC LIMIT 1) IS NULL
        ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id
        RETURNING aggregate_id
    ), admitted AS MATERIALIZED (
        SELECT m.*, r.before, m.aggregate_id IN (SELECT a.aggregate_id FROM advanced AS a) AS is_recorded
        FROM member AS m LEFT JOIN run AS r USING (aggregate_id)
    ), recorded AS (
        INSERT INTO outbox_applied (message_id, revision, aggregate_id, lease_version, transaction_id)
        SELECT a.id, 0, a.aggregate_id, a.lease_version, pg_current_xact_id()
        FROM admitted AS a WHERE a.is_recorded ORDER BY a.place
    )
    SELECT array_agg(CASE WHEN a.is_recorded
                          THEN outbox_apply_cause(a.source, a.producer_id, a.first_identity, a.reapplications) END
                     ORDER BY a.place),
           array_agg(a.before ORDER BY a.place),
           min(a.id) FILTER (WHERE a.is_recorded)
    INTO causes, applied_before, first_recorded FROM admitted AS a;

    -- This queues the trigger once. A trigger on INSERT would cost every call of outbox_apply.
    UPDATE outbox_applied AS a SET transaction_id = a.transaction_id WHERE a.message_id = first_recorded;

    setting := set_config('outbox.cause', coalesce((array_remove(causes, NULL))[1], ''), true);
END
$function$;

--- function outbox_apply_lock(text)
CREATE OR REPLACE FUNCTION outbox_apply_lock(aggregate_id text)
 RETURNS bigint
 LANGUAGE sql
 STABLE
AS $function$
    SELECT hashtextextended(aggregate_id, 'outbox'::regclass::oid::bigint)
$function$;

--- function outbox_apply_lost_source(text)
CREATE OR REPLACE FUNCTION outbox_apply_lost_source(key text)
 RETURNS text
 LANGUAGE plpgsql
AS $function$
DECLARE
    parts CONSTANT text[] :=
        regexp_match(key COLLATE "C", '^([0-9a-f]{12})-([0-9]{1,18})(?:-r[0-9]{1,9})?$');
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_audit AS a WHERE a.kind = 'outbox' AND a.action = 'source')
        AND EXISTS (SELECT FROM outbox AS o WHERE o.id = parts[2]::bigint AND o.status = 'processing')
    THEN
        RETURN parts[1];
    END IF;
    RETURN outbox_audited_source();
END
$function$;

--- function outbox_apply_moved(bigint, integer)
CREATE OR REPLACE FUNCTION outbox_apply_moved(key_id bigint, revision integer)
 RETURNS bigint
 LANGUAGE plpgsql
AS $function$
DECLARE
    move outbox_reordered;
BEGIN
    SELECT * INTO move FROM outbox_reordered AS r WHERE r.former_id = key_id;
    IF FOUND AND move.key_revision IS DISTINCT FROM revision THEN
        PERFORM outbox_apply_reject(key_id, format(
            'was moved behind a late message, and is now message %s, so this request is stale: roll back', move.message_id));
    END IF;
    RETURN move.message_id;
END
$function$;

--- function outbox_apply_reject(bigint, text)
CREATE OR REPLACE FUNCTION outbox_apply_reject(wanted bigint, problem text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION 'message % %', wanted, problem USING ERRCODE = 'object_not_in_prerequisite_state';
END
$function$;

--- function outbox_apply_reject_key(text, text)
CREATE OR REPLACE FUNCTION outbox_apply_reject_key(key text, own_source text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = CASE
        WHEN key ~ '.-[0-9]{1,18}(?:-r[0-9]{1,9})?$'
        THEN format('the idempotency key is not from source %s: call outbox_apply in the schema '
                    'of the inbox that sent the request; in a test, get the request from '
                    'outbox_test_request', own_source)
        ELSE 'the idempotency key is missing or malformed: pass the idempotencykey of the event '
             'unchanged; in a test, get the request from outbox_test_request' END;
END
$function$;

--- function outbox_apply_take_back(bigint[], bigint[])
CREATE OR REPLACE FUNCTION outbox_apply_take_back(ids bigint[], last_applied bigint[])
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    aggregate text COLLATE "C";
BEGIN
    FOR place IN 1 .. cardinality(ids) LOOP
        DELETE FROM outbox_applied AS a WHERE a.message_id = ids[place] AND a.transaction_id = pg_current_xact_id()
        RETURNING a.aggregate_id INTO aggregate;
        IF NOT FOUND THEN
            PERFORM outbox_apply_reject(ids[place], 'has no record of this transaction: roll back');
        END IF;

        IF last_applied[place] IS NULL THEN
            DELETE FROM outbox_applied_last AS l WHERE l.aggregate_id = aggregate;
        ELSE
            UPDATE outbox_applied_last AS l SET message_id = last_applied[place]
            WHERE l.aggregate_id = aggregate AND l.message_id > last_applied[place];
        END IF;
    END LOOP;
END
$function$;

--- function outbox_apply_wait(bigint, bigint)
CREATE OR REPLACE FUNCTION outbox_apply_wait(wanted bigint, lock_key bigint)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    PERFORM pg_advisory_xact_lock(lock_key);
EXCEPTION WHEN lock_not_available THEN
    RAISE EXCEPTION 'message % waits for an earlier request of its aggregate, whose '
        'transaction is still open: roll back; `outbox status` names its session', wanted
        USING ERRCODE = 'lock_not_available';
END
$function$;

--- function outbox_approve_watermark(text)
CREATE OR REPLACE FUNCTION outbox_approve_watermark(watermark_id text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    UPDATE outbox_watermark AS w SET approved_key = outbox_inbox_key() WHERE w.id = watermark_id;
END
$function$;

--- function outbox_audit_advance_ids()
CREATE OR REPLACE FUNCTION outbox_audit_advance_ids()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox_audit', 'id');
    used CONSTANT bigint := (SELECT max(a.id) FROM outbox_audit AS a);
BEGIN
    -- `outbox check` changes nothing, and its rollback would not undo this.
    IF used > coalesce(pg_sequence_last_value(ids), 0)
        AND current_setting('outbox.dry_run', true) IS DISTINCT FROM 'on' THEN
        BEGIN
            -- Without the lock, a second setval() could move the sequence backward.
            PERFORM pg_advisory_xact_lock(hashtextextended('outbox audit ids', 0));
            PERFORM setval(ids, used) WHERE used > coalesce(pg_sequence_last_value(ids), 0);
            -- The rollback releases the lock. The sequence keeps its value.
            RAISE SQLSTATE 'OBOX1';
        EXCEPTION WHEN SQLSTATE 'OBOX1' THEN
        END;
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_audit_is_kept()
CREATE OR REPLACE FUNCTION outbox_audit_is_kept()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET row_security TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    -- One TRUNCATE can empty the logs of several schemas.
    kept CONSTANT text := 'outbox.audit_' || TG_RELID;
BEGIN
    IF TG_WHEN = 'AFTER' THEN
        INSERT INTO outbox_audit OVERRIDING SYSTEM VALUE
        SELECT * FROM jsonb_populate_recordset(NULL::outbox_audit, nullif(current_setting(kept, true), '')::jsonb)
        ON CONFLICT (id) DO NOTHING;
        RETURN NULL;
    ELSIF TG_OP = 'UPDATE' OR EXISTS (SELECT FROM outbox_audit AS a WHERE (a.action, a.before) <> ('source', '{}'))
    THEN
        RAISE EXCEPTION 'outbox_audit is append-only: entries cannot be changed or deleted'
            USING HINT = 'In a test suite, exclude outbox_audit from the cleaner.';
    END IF;
    -- DELETE removes only rows that the query above sees. TRUNCATE also removes those committed
    -- after the snapshot, which only READ COMMITTED takes after the table is locked.
    IF TG_OP = 'TRUNCATE'
        AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable')
        AND pg_relation_size(TG_RELID) > 0
        AND pg_sequence_last_value(pg_get_serial_sequence('outbox_audit', 'id'))
            > coalesce((SELECT max(a.id) FROM outbox_audit AS a), 0)
    THEN
        RAISE EXCEPTION 'outbox_audit is append-only, and may have entries newer than this snapshot'
            USING HINT = 'In a test suite, use DELETE, or TRUNCATE under READ COMMITTED.';
    END IF;
    PERFORM set_config(kept, coalesce((SELECT jsonb_agg(a) FROM outbox_audit AS a), '[]')::text, true);
    RETURN NULL;
END
$function$;

--- function outbox_audit_updates_key()
CREATE OR REPLACE FUNCTION outbox_audit_updates_key()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NEW.name ~ '^[0-9]{1,18}$' THEN
        PERFORM outbox_update_key(NEW.name::bigint);
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_audited_source()
CREATE OR REPLACE FUNCTION outbox_audited_source()
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN coalesce(
        (SELECT a.after ->> 'source' FROM outbox_audit AS a
         WHERE a.kind = 'outbox' AND a.action = 'source' ORDER BY a.id DESC LIMIT 1),
        outbox_location());
END
$function$;

--- function outbox_await_restore(integer, text, timestamp with time zone, timestamp with time zone, text)
CREATE OR REPLACE FUNCTION outbox_await_restore(consumer integer, known_key text, suspected timestamp with time zone, read_on timestamp with time zone, reason text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NOT outbox_lock_consumer(consumer, known_key, suspected, read_on) THEN
        RETURN false;
    END IF;
    PERFORM outbox_fall_behind(c.inbox) FROM outbox_direct_consumer AS c WHERE c.id = consumer;
    UPDATE outbox_direct_consumer AS c SET waits_for = reason WHERE c.id = consumer;
    RETURN true;
END
$function$;

--- function outbox_backfilled_from(integer, timestamp with time zone, timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_backfilled_from(consumer integer, stored_since timestamp with time zone, tracked_since timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    names CONSTANT text[] := (
        SELECT ARRAY[c.inbox, c.next_name, c.former_name] FROM outbox_direct_consumer AS c WHERE c.id = consumer);
BEGIN
    -- The start of a whole history is -infinity, which drivers cannot read.
    RETURN (SELECT min(greatest(coalesce((a.after ->> 'since')::timestamptz, tracked_since), 'epoch'))
            FROM outbox_audit AS a
            WHERE a.kind = 'queue' AND a.name = ANY (names) AND a.answered_at >= stored_since
              AND (a.action = 'add' OR a.action = 'resend' AND a.after ->> 'purpose' = 'restore'));
END
$function$;

--- function outbox_begin_call(bigint, bigint, boolean, interval)
CREATE OR REPLACE FUNCTION outbox_begin_call(wanted bigint, version bigint, was_tried boolean, key_lifetime interval)
 RETURNS TABLE(result text, called_at timestamp with time zone, is_key_expired boolean)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '1s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF outbox_lock_call(wanted, version, was_tried) THEN
        RETURN QUERY
            UPDATE outbox_call AS c
            SET is_key_expired = (c.result IS NULL AND clock_timestamp() - c.called_at > key_lifetime) IS TRUE
            WHERE c.message_id = wanted
            RETURNING c.result, c.called_at, c.is_key_expired;
    END IF;
END
$function$;

--- function outbox_begin_restore(timestamp with time zone, interval)
CREATE OR REPLACE FUNCTION outbox_begin_restore(backup_time timestamp with time zone, duration interval)
 RETURNS timestamp with time zone
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    began_at CONSTANT timestamptz := clock_timestamp();
BEGIN
    INSERT INTO outbox_restore (noted_at, backup_time, arrives_until)
    VALUES (began_at, outbox_begin_restore.backup_time, began_at + duration);
    RETURN began_at;
END
$function$;

--- function outbox_begin_wait(text, text, bigint)
CREATE OR REPLACE FUNCTION outbox_begin_wait(aggregate text, sender text, missing_id bigint)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    last_tried bigint;
    gate_id bigint;
    former_gate_id bigint;
    former_outbox_id bigint;
BEGIN
    SELECT w.message_id,
           (SELECT r.outbox_id FROM outbox_received AS r WHERE r.message_id = w.message_id AND r.source = sender)
    INTO former_gate_id, former_outbox_id FROM outbox_wait AS w WHERE w.aggregate_id = aggregate;

    -- No untried message before a gate follows it at its producer. So this reads nothing of a long wait.
    IF FOUND AND NOT EXISTS (
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > missing_id
          AND r.outbox_id < coalesce(former_outbox_id, 9223372036854775807) AND r.message_id + 0 < former_gate_id)
    THEN
        RETURN;
    END IF;

    -- A claim can take the message until it is locked.
    LOOP
        last_tried := outbox_last_tried(aggregate, sender, missing_id);
        SELECT r.message_id INTO gate_id
        FROM (SELECT r.message_id FROM outbox_received AS r
              WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > last_tried
              ORDER BY r.message_id + 0 OFFSET 0) AS r
        WHERE outbox_is_untried(r.message_id)
        LIMIT 1;
        IF NOT FOUND OR gate_id >= former_gate_id THEN
            RETURN;
        END IF;

        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
        EXIT WHEN outbox_is_untried(gate_id);
    END LOOP;

    UPDATE outbox AS o
    SET status = 'dead', parked = false, died_at = now(), newest_at_death = 0, error_code = 'MissingPredecessor',
        last_error = 'MissingPredecessor: it waits for an earlier message of its aggregate'
    WHERE o.id = gate_id AND o.died_at IS NULL;
    INSERT INTO outbox_wait (aggregate_id, message_id) VALUES (aggregate, gate_id)
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = excluded.message_id;

    IF former_gate_id IS NOT NULL THEN
        UPDATE outbox AS o SET status = 'pending', died_at = NULL, last_error = NULL, error_code = NULL
        WHERE o.id = former_gate_id AND o.error_code = 'MissingPredecessor';
    END IF;
END
$function$;

--- function outbox_called_at(bigint, boolean)
CREATE OR REPLACE FUNCTION outbox_called_at(wanted bigint, was_tried boolean)
 RETURNS timestamp with time zone
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    message record;
    noted outbox_call;
    called_at timestamptz;
BEGIN
    SELECT o.created_at, o.first_tried_at,
           CASE WHEN o.headers ? 'outbox:source' THEN (o.headers ->> 'outbox:time')::timestamptz
                ELSE greatest(o.created_at, o.scheduled_at) END AS enqueued_at
    INTO message FROM outbox AS o WHERE o.id = wanted;

    SELECT * INTO noted FROM outbox_call AS c WHERE c.message_id = wanted;
    IF NOT FOUND THEN
        called_at := least(
            CASE WHEN was_tried THEN message.first_tried_at END,
            (SELECT f.failed_at FROM outbox_failure AS f WHERE (f.message_id, f.number) = (wanted, 1)));
    ELSIF outbox_failed_tries(wanted) > noted.noted_tries THEN
        called_at := coalesce(noted.called_at, noted.noted_at);
    ELSE
        called_at := noted.called_at;
    END IF;

    -- Lost commits may have held a try. It began after the backup, and after the message was enqueued.
    RETURN coalesce(called_at, (
        SELECT min(greatest(r.backup_time, message.enqueued_at))
        FROM outbox_restore AS r
        WHERE message.enqueued_at < r.noted_at AND message.created_at <= r.arrives_until
          AND r.noted_at > coalesce(noted.noted_at, '-infinity')));
END
$function$;

--- function outbox_check_reader()
CREATE OR REPLACE FUNCTION outbox_check_reader()
 RETURNS void
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    -- Here, current_user is the owner of the calling function.
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    IF NOT has_column_privilege(caller, 'outbox', 'status', 'SELECT') THEN
        RAISE EXCEPTION 'permission denied for table outbox' USING ERRCODE = 'insufficient_privilege';
    END IF;
END
$function$;

--- function outbox_check_row(bigint, text, text, text, jsonb, integer, text, integer, text, text, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_check_row(id bigint, aggregate_type text, aggregate_id text, event_type text, headers jsonb, size_bytes integer, status text, attempts integer, lease_owner text, skip_reason text, created_at timestamp with time zone, available_at timestamp with time zone, first_tried_at timestamp with time zone, lease_until timestamp with time zone, done_at timestamp with time zone, died_at timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    violated text;
BEGIN
    violated := CASE
        WHEN aggregate_id = '' THEN 'outbox_aggregate_id_not_empty'
        WHEN aggregate_type = '' THEN 'outbox_aggregate_type_not_empty'
        WHEN attempts < 0 THEN 'outbox_attempts_not_negative'
        WHEN died_at IS NOT NULL AND status <> 'dead' THEN 'outbox_died_at_null_unless_dead'
        WHEN (status = 'done') = (done_at IS NULL) THEN 'outbox_done_at_when_done'
        WHEN event_type = '' THEN 'outbox_event_type_not_empty'
        WHEN first_tried_at < '0001-01-01 00:00+00' OR first_tried_at >= '10000-01-01 00:00+00'
        THEN 'outbox_first_tried_at_in_calendar'
        WHEN jsonb_typeof(headers) <> 'object' THEN 'outbox_headers_object'
        WHEN id <= 0 THEN 'outbox_id_positive'
        WHEN num_nulls(lease_until, lease_owner) <> CASE WHEN status = 'processing' THEN 0 ELSE 2 END
        THEN 'outbox_lease_while_processing'
        WHEN headers ->> 'outbox:body' <> 'text' AND status NOT IN ('dead', 'done')
        THEN 'outbox_placeholder_not_sent'
        WHEN size_bytes > 4194304 THEN 'outbox_size_bounded'
        WHEN skip_reason IS NOT NULL AND status <> 'done' THEN 'outbox_skipped_is_done'
        WHEN status NOT IN ('pending', 'processing', 'done', 'dead') THEN 'outbox_status_known'
        WHEN least(created_at, available_at, lease_until, done_at) < '0001-01-01 00:00+00'
          OR greatest(created_at, available_at, lease_until, done_at) >= '10000-01-01 00:00+00'
        THEN 'outbox_times_in_calendar' END;
    IF violated IS NULL THEN
        RETURN true;
    END IF;
    RAISE EXCEPTION 'new row for relation "outbox" violates check constraint "%"', violated
        USING ERRCODE = 'check_violation', TABLE = 'outbox', CONSTRAINT = violated,
              DETAIL = format('The failing row has id %s.', id);
END
$function$;

--- function outbox_classify(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_classify(message outbox_incoming)
 RETURNS outbox_verdict
 LANGUAGE plpgsql
AS $function$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    verdict outbox_verdict;
BEGIN
    -- An ordinary message resembles no record, and has the highest id so far. Five probes show that.
    IF message.outbox_id IS NOT NULL AND message.source <> no_source
        AND NOT message.headers ? 'outbox:moved-to'
    THEN
        PERFORM FROM outbox_received AS r WHERE r.producer_id = message.producer_id
        UNION ALL
        SELECT FROM outbox_received_traits AS t WHERE t.is_foreign AND t.body_hash = message.body_hash
        UNION ALL
        SELECT FROM outbox_received_expired AS e
        WHERE e.aggregate_id = message.aggregate_id AND e.outbox_id >= message.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = message.source
          AND r.outbox_id > message.outbox_id
        UNION ALL
        SELECT FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = no_source
          AND r.outbox_id > message.outbox_id
        LIMIT 1;
        IF NOT FOUND THEN
            RETURN ('store', NULL, NULL)::outbox_verdict;
        END IF;
    END IF;

    verdict := outbox_classify_by_id(message);
    IF verdict.action = 'store' THEN
        verdict := outbox_classify_by_body(message);
    END IF;
    IF verdict.action <> 'store' THEN
        RETURN verdict;
    ELSIF message.outbox_id IS NULL THEN
        RETURN outbox_classify_by_age(message);
    END IF;
    RETURN outbox_classify_by_order(message);
END
$function$;

--- function outbox_classify_by_age(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_classify_by_age(message outbox_incoming)
 RETURNS outbox_verdict
 LANGUAGE plpgsql
AS $function$
BEGIN
    PERFORM FROM outbox_received_horizon AS h
    WHERE h.source = message.source AND h.written_at >= message.written_at;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate',
                'the record of messages this old has expired, so it may have been applied')::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$function$;

--- function outbox_classify_by_body(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_classify_by_body(message outbox_incoming)
 RETURNS outbox_verdict
 LANGUAGE plpgsql
AS $function$
DECLARE
    hash CONSTANT bigint := message.body_hash;
    -- A Kafka record without an id of its own is known by its partition, offset and timestamp.
    by_position CONSTANT text := '^[0-9]+-[0-9]+-[0-9]+$';
    alike bigint;
BEGIN
    IF starts_with(message.source, 'kafka:') AND message.outbox_id IS NULL
        AND message.producer_id !~ by_position
    THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    END IF;
    SELECT t.message_id INTO alike
    FROM (SELECT * FROM outbox_received_traits AS t
          -- With `=`, the planner could read the primary key backward instead.
          WHERE t.is_foreign = (message.outbox_id IS NOT NULL) AND t.body_hash BETWEEN hash AND hash
          ORDER BY t.body_hash DESC, t.message_id DESC LIMIT 100) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM outbox_received AS r WHERE r.message_id = t.message_id LIMIT 1) AS r
    WHERE coalesce(t.type_hash = hashtext(nullif(message.event_type, 'unknown')), true)
      AND NOT (starts_with(r.source, 'kafka:') AND t.is_foreign AND r.producer_id !~ by_position)
      -- A copy must not stop every later message with a common body such as {}. It arrived after
      -- its original was written, and in another group it is taken for a copy of only one.
      AND (NOT t.is_foreign
           OR coalesce(message.written_at <= r.received_at, true)
              AND (SELECT o.skip_reason FROM outbox AS o WHERE o.id = t.message_id) IS NULL
              AND (message.written_at IS NOT NULL AND r.aggregate_id = message.aggregate_id
                   OR t.message_id > ALL (
                       SELECT own.message_id FROM outbox_received_traits AS own
                       WHERE NOT own.is_foreign AND own.body_hash BETWEEN hash AND hash
                       ORDER BY own.body_hash DESC, own.message_id DESC LIMIT 1)))
    LIMIT 1;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same body, and one of the two may '
            'be a copy that lost its attributes; compare the two', alike))::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$function$;

--- function outbox_classify_by_id(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_classify_by_id(message outbox_incoming)
 RETURNS outbox_verdict
 LANGUAGE plpgsql
AS $function$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    -- A redriven foreign message has its first MessageId as its deduplication id.
    own_ids CONSTANT text[] := ARRAY[
        message.producer_id, CASE WHEN message.outbox_id IS NULL THEN message.deduplication_id END];
    ids text[] := own_ids;
    known outbox_received;
    is_same_id boolean;
    is_same_digest boolean;
    is_same_group boolean;
    may_be_same_id boolean;
    is_same_time boolean;
    is_same_body boolean;
    conflicting bigint;
    alike bigint;
BEGIN
    IF message.outbox_id IS NULL THEN
        ids := ids || ARRAY[message.envelope_id, split_part(message.deduplication_id, '-', -1)];
    END IF;
    FOR known IN SELECT r.* FROM outbox_received AS r WHERE r.producer_id = ANY (ids) LOOP
        is_same_id := (known.source, known.producer_id) = (message.source, message.producer_id);
        is_same_group := known.aggregate_id = message.aggregate_id;
        may_be_same_id := known.producer_id = ANY (own_ids)
            AND (known.source = message.source OR no_source IN (known.source, message.source));
        is_same_digest := known.digest = message.digest;
        IF NOT is_same_digest AND may_be_same_id AND message.outbox_id IS NOT NULL THEN
            is_same_digest := outbox_had_link_digested(message, known);
        END IF;

        IF is_same_id AND is_same_group AND coalesce(is_same_digest, true) THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        -- Without the time of writing, equal contents could come from two outboxes.
        ELSIF may_be_same_id AND is_same_digest AND message.headers ? 'outbox:time'
            AND (is_same_group OR message.aggregate_id = 'no-group:' || message.outbox_id)
        THEN
            RETURN ('drop', NULL, NULL)::outbox_verdict;
        ELSIF is_same_id AND message.source <> no_source THEN
            conflicting := known.message_id;
        ELSIF is_same_digest THEN
            alike := known.message_id;
        ELSIF may_be_same_id AND is_same_group THEN
            conflicting := known.message_id;
        ELSIF message.outbox_id IS NULL THEN
            IF message.deduplication_id = known.source || '-' || known.outbox_id
                OR known.producer_id = message.envelope_id
            THEN
                alike := known.message_id;
            END IF;
        ELSIF known.outbox_id IS NOT NULL AND (may_be_same_id OR is_same_group) THEN
            -- One of the two may have lost or gained attributes, or was erased.
            SELECT t.written_at = message.written_at, t.body_hash = message.body_hash
            INTO is_same_time, is_same_body
            FROM outbox_received_traits AS t WHERE t.message_id = known.message_id;
            IF coalesce(is_same_time AND is_same_body, is_same_time, is_same_body) THEN
                alike := known.message_id;
            END IF;
        END IF;
    END LOOP;
    IF conflicting IS NOT NULL THEN
        RETURN ('gate', 'ConflictingId', format('message %s has the same producer''s id, but another '
            'group, source or content; compare the two', conflicting))::outbox_verdict;
    ELSIF alike IS NOT NULL THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same id, and one of the two was '
            'probably redriven or copied; compare the two', alike))::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$function$;

--- function outbox_classify_by_order(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_classify_by_order(message outbox_incoming)
 RETURNS outbox_verdict
 LANGUAGE plpgsql
AS $function$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    sources text[] := ARRAY[message.source];
    is_late boolean;
BEGIN
    -- A message without a source may be from any outbox.
    IF message.source = no_source THEN
        sources := outbox_receive_sources(message.aggregate_id);
    END IF;
    PERFORM FROM outbox_received_expired AS e
    WHERE e.aggregate_id = message.aggregate_id AND e.outbox_id >= message.outbox_id
      AND CASE WHEN e.source = ANY (sources) THEN true
               WHEN e.source <> no_source THEN false
               WHEN e.outbox_id = message.outbox_id THEN true
               -- No record expires sooner.
               ELSE outbox_may_precede(message, e.outbox_id, 0, now() - interval '30 days') END;
    IF FOUND THEN
        RETURN ('gate', 'PossibleDuplicate',
                'the record of ids this old has expired, so it may have been applied')::outbox_verdict;
    END IF;

    is_late := EXISTS (
        SELECT FROM unnest(sources) AS s (source) CROSS JOIN LATERAL (
            SELECT FROM outbox_received AS r
            WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source
              AND r.outbox_id > message.outbox_id
              -- The id of a replay is not its place in the order.
              AND (SELECT c.original_id FROM outbox_received_cause AS c
                   WHERE c.message_id = r.message_id) IS NULL
            LIMIT 1) AS later
    ) OR EXISTS (
        SELECT FROM (SELECT * FROM outbox_received AS r
                     WHERE r.aggregate_id = message.aggregate_id AND r.source = no_source
                       AND r.outbox_id > message.outbox_id
                     ORDER BY r.outbox_id LIMIT 10) AS r
        -- The time is the start of the producer's transaction, so a later id can have an earlier one.
        WHERE outbox_may_precede(message, r.outbox_id, r.message_id, least(
            r.received_at, (SELECT t.written_at + interval '1 minute'
                            FROM outbox_received_traits AS t WHERE t.message_id = r.message_id))));
    IF NOT is_late AND message.headers ? 'outbox:moved-to' THEN
        is_late := outbox_is_behind_move(message);
    END IF;
    IF is_late THEN
        RETURN ('gate', 'LateArrival', 'it arrived after a later message of its aggregate')::outbox_verdict;
    END IF;
    RETURN ('store', NULL, NULL)::outbox_verdict;
END
$function$;

--- function outbox_classify_kafka(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_classify_kafka(message outbox_incoming)
 RETURNS outbox_verdict
 LANGUAGE plpgsql
AS $function$
DECLARE
    event CONSTANT integer := hashtext(nullif(message.event_type, 'unknown'));
    alias CONSTANT text COLLATE "C" := message.kafka ->> 'alias';
    known_id bigint;
    is_same boolean;
    verdict outbox_verdict;
BEGIN
    -- Two records of one identity are the same if their key, value and event type are.
    SELECT r.message_id,
           r.aggregate_id = message.aggregate_id
           AND (coalesce(r.digest = message.digest, true) OR EXISTS (
               SELECT FROM outbox_received_traits AS t
               WHERE t.message_id = r.message_id AND t.body_hash + 0 = message.body_hash
                 AND t.type_hash IS NOT DISTINCT FROM event
                 -- Two outboxes may have one source by mistake.
                 AND (message.outbox_id IS NULL OR t.written_at IS NOT DISTINCT FROM message.written_at)))
           AND NOT EXISTS (SELECT FROM outbox_received_alias AS a
                           WHERE a.message_id = r.message_id AND a.producer_id <> alias)
    INTO known_id, is_same
    FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = message.producer_id OFFSET 0) AS r
    WHERE r.source = message.source ORDER BY 2 DESC LIMIT 1;

    -- Two relays encode a row differently, so between them only the key is compared.
    IF known_id IS NULL AND message.outbox_id IS NULL THEN
        SELECT r.message_id, r.aggregate_id = message.aggregate_id INTO known_id, is_same
        FROM outbox_received_alias AS a CROSS JOIN LATERAL (
            SELECT * FROM outbox_received AS r WHERE r.message_id = a.message_id LIMIT 1) AS r
        WHERE a.producer_id = message.producer_id AND a.source = message.source ORDER BY 2 DESC LIMIT 1;
    ELSIF known_id IS NULL AND alias IS NOT NULL THEN
        SELECT r.message_id, r.aggregate_id = message.aggregate_id INTO known_id, is_same
        FROM (SELECT * FROM outbox_received AS r WHERE r.producer_id = alias OFFSET 0) AS r
        WHERE r.source = message.kafka ->> 'source' ORDER BY 2 DESC, 1 LIMIT 1;
        IF is_same THEN
            -- The other relay's copy becomes this message, so that `outbox reconcile` finds it.
            PERFORM outbox_store_alias(message, known_id);
            UPDATE outbox_received AS r
            SET source = message.source, producer_id = message.producer_id, outbox_id = message.outbox_id,
                digest = CASE WHEN r.digest IS NOT NULL THEN message.digest END
            WHERE r.message_id = known_id;
            UPDATE outbox_received_traits AS t
            SET is_foreign = false, written_at = message.written_at, type_hash = event,
                body_hash = CASE WHEN t.body_hash IS NOT NULL THEN message.body_hash END
            WHERE t.message_id = known_id;
        END IF;
    END IF;

    IF is_same THEN
        RETURN ('drop', NULL, NULL)::outbox_verdict;
    ELSIF known_id IS NOT NULL THEN
        RETURN ('gate', 'ConflictingId', format('message %s has the same producer''s id, but another key, '
            'value or type; compare the two', known_id))::outbox_verdict;
    ELSIF message.outbox_id IS NOT NULL THEN
        RETURN outbox_classify(message);
    END IF;
    verdict := outbox_classify_by_body(message);
    IF verdict.action = 'store' AND NOT message.kafka @> '{"isUnread": true}' THEN
        verdict := outbox_classify_by_age(message);
    END IF;
    RETURN verdict;
END
$function$;

--- function outbox_classify_ordinary(outbox_incoming[])
CREATE OR REPLACE FUNCTION outbox_classify_ordinary(messages outbox_incoming[])
 RETURNS integer[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
BEGIN
    RETURN ARRAY(
        SELECT m.place
        FROM (SELECT u.*, max(u.outbox_id) OVER (PARTITION BY u.aggregate_id ORDER BY u.place) AS highest
              FROM (SELECT (unnest(messages)).aggregate_id COLLATE "C", (unnest(messages)).outbox_id,
                           generate_subscripts(messages, 1) AS place) AS u) AS m
        WHERE m.outbox_id = m.highest
          AND array_position(ARRAY(SELECT (unnest(messages)).outbox_id), m.outbox_id) = m.place
          AND NOT messages[m.place].headers ? 'outbox:moved-to'
          AND (messages[m.place].kafka ? 'alias') IS NOT TRUE
          AND NOT EXISTS (
              SELECT FROM outbox_received AS r WHERE r.producer_id = messages[m.place].producer_id
              UNION ALL
              SELECT FROM outbox_received_traits AS t
              WHERE t.is_foreign AND t.body_hash = messages[m.place].body_hash
              UNION ALL
              SELECT FROM outbox_received_expired AS e
              WHERE e.aggregate_id = m.aggregate_id AND e.outbox_id >= m.outbox_id
              UNION ALL
              SELECT FROM outbox_received AS r
              WHERE r.aggregate_id = m.aggregate_id AND r.source = messages[m.place].source
                AND r.outbox_id > m.outbox_id
              UNION ALL
              SELECT FROM outbox_received AS r
              WHERE r.aggregate_id = m.aggregate_id AND r.source = no_source
                AND r.outbox_id > m.outbox_id));
END
$function$;

--- function outbox_classify_replay(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_classify_replay(message outbox_incoming)
 RETURNS outbox_verdict
 LANGUAGE plpgsql
AS $function$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    header CONSTANT text COLLATE "C" := message.headers ->> 'outbox-cause';
    own outbox_received_cause;
    original_sender text;
    original_digest bytea;
    as_linked outbox_incoming;
BEGIN
    IF message.outbox_id IS NULL OR length(header) > 8000
        OR split_part(header, ';', 5) <> message.producer_id
        OR header !~ '^[^/;]+/[^/;]+;[0-9a-f]{32};[0-9]{1,9};[0-9]{1,18};'
    THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    END IF;
    own.key := split_part(header, ';', 2);
    own.place := split_part(header, ';', 3);
    own.handling := split_part(header, ';', 4);
    own.digest := outbox_replay_digest(message, own.key);

    -- The two can be of different aggregates, and so be stored concurrently. The unique index makes
    -- the second wait, and it then decides again.
    FOR round IN 1..2 LOOP
        -- The contents are compared first, since a handler can enqueue in another order. Each original
        -- accounts for one message of a handling, so equal messages are counted.
        SELECT coalesce(c.original_id, c.message_id), c.sender INTO own.original_id, original_sender
        FROM outbox_received_cause AS c
        WHERE c.digest = own.digest AND c.handling <> own.handling
          AND c.sender = message.source AND message.source <> no_source
          AND NOT EXISTS (SELECT FROM outbox_received_cause AS r
                          WHERE r.original_id = c.message_id AND r.handling = own.handling
                            AND r.is_dropped OFFSET 0)
        ORDER BY c.place <> own.place, c.place LIMIT 1;
        own.is_dropped := FOUND;
        IF NOT own.is_dropped THEN
            SELECT c.message_id, c.sender, c.digest INTO own.original_id, original_sender, original_digest
            FROM outbox_received_cause AS c
            WHERE c.key = own.key AND c.place = own.place AND c.original_id IS NULL
              AND c.handling <> own.handling
              AND (c.sender = message.source OR no_source IN (c.sender, message.source))
            ORDER BY c.sender <> message.source LIMIT 1;

            -- Up to schema 52, an inbox took the original's link for a header, and digested it.
            IF original_sender = message.source AND message.source <> no_source THEN
                as_linked := message;
                SELECT message.headers || jsonb_build_object('outbox-link', o.headers -> 'outbox-link')
                INTO as_linked.headers FROM outbox AS o WHERE o.id = own.original_id AND o.headers ? 'outbox-link';
                own.is_dropped := FOUND AND (original_digest = outbox_replay_digest(as_linked, own.key)) IS TRUE;
            END IF;
        END IF;
        IF own.is_dropped THEN
            -- If earlier versions differ, it may equal the one that an operator has rejected.
            own.is_dropped := NOT EXISTS (
                SELECT FROM outbox_received_cause AS r
                WHERE r.original_id = own.original_id AND NOT r.is_dropped AND r.handling <> own.handling);
        END IF;
        INSERT INTO outbox_received_cause (message_id, original_id, handling, key, place, is_dropped,
                                           sender, source, producer_id, digest)
        VALUES (message.id, own.original_id, own.handling, own.key, own.place, own.is_dropped,
                message.source, outbox_percent_decode(split_part(header, '/', 1)),
                outbox_percent_decode(split_part(split_part(header, ';', 1), '/', 2)),
                CASE WHEN NOT own.is_dropped THEN own.digest END)
        ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
    END LOOP;
    IF own.is_dropped THEN
        RETURN ('drop', NULL, NULL)::outbox_verdict;
    ELSIF own.original_id IS NULL THEN
        RETURN ('store', NULL, NULL)::outbox_verdict;
    ELSIF no_source IN (original_sender, message.source) THEN
        RETURN ('gate', 'PossibleDuplicate', format('message %s has the same cause, and one of the two has '
            'lost its source; compare the two', own.original_id))::outbox_verdict;
    END IF;
    RETURN ('gate', 'ChangedReplay', format('its cause was handled again, and the versions differ or one '
        'was erased; `outbox show` compares it with the first, message %s',
        own.original_id))::outbox_verdict;
END
$function$;

--- function outbox_compare(bigint[], bigint[], text[])
CREATE OR REPLACE FUNCTION outbox_compare(ids bigint[], lease_versions bigint[], responses text[])
 RETURNS text[]
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    m record;
    recorded_under bigint;
    undecided bigint[];
    required_types text[];
    trusted bigint[] := '{}';
BEGIN
    -- In an outbox, the response stands for every aggregate type that requires no record.
    IF NOT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        required_types := outbox_required_types();
        trusted := ARRAY(SELECT o.id FROM outbox AS o
                         WHERE o.id = ANY (ids) AND o.aggregate_type <> ALL (required_types));
    END IF;
    FOR i IN 1 .. cardinality(ids) LOOP
        CONTINUE WHEN responses[i] = 'success' OR ids[i] = ANY (trusted);
        IF responses[i] IN ('unrecorded', 'timeout') THEN
            INSERT INTO outbox_response (message_id, kind)
            VALUES (ids[i], replace(responses[i], 'unrecorded', 'success')) ON CONFLICT DO NOTHING;
            CONTINUE;
        END IF;
        -- The lock first: if no handler has it, the record that is read next is final.
        SELECT NOT pg_try_advisory_xact_lock_shared(outbox_apply_lock(o.aggregate_id)) AS is_open,
               o.lease_expired_at IS NOT NULL OR EXISTS (
                   SELECT FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'timeout')
               ) AS has_earlier_request
        INTO m FROM outbox AS o WHERE o.id = ids[i];
        SELECT coalesce(a.lease_version, 0) INTO recorded_under
        FROM outbox_applied AS a WHERE a.message_id = ids[i];
        -- An unanswered request may still be running. It explains a 409, a 429 and a lock timeout.
        CONTINUE WHEN m.has_earlier_request AND (responses[i] = 'conflict' OR recorded_under IS NULL);
        IF coalesce(recorded_under = lease_versions[i], m.is_open) THEN
            INSERT INTO outbox_response (message_id, kind, lease_version)
            VALUES (ids[i], 'refusal', lease_versions[i]) ON CONFLICT DO NOTHING;
            IF recorded_under IS NULL THEN
                undecided := undecided || ids[i];
            END IF;
        END IF;
    END LOOP;
    RETURN ARRAY(
        SELECT CASE WHEN e.message_id = ANY (trusted) THEN 'applied'
                    WHEN e.message_id = ANY (undecided) AND e.applied_at IS NULL THEN NULL
                    ELSE e.effect END
        FROM outbox_effects(ids) AS e);
END
$function$;

--- function outbox_compare_done(bigint)
CREATE OR REPLACE FUNCTION outbox_compare_done(batch_size bigint)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    reached record;
    ids bigint[];
    unapplied bigint[];
BEGIN
    SELECT s.compared_at AS done_at, s.compared_id AS id INTO reached
    FROM outbox_sample AS s FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN true;
    END IF;
    -- A finalize commits within its query timeout, so none can appear behind this position.
    ids := ARRAY(SELECT o.id FROM outbox AS o
                 WHERE o.status = 'done' AND (o.done_at, o.id) > (reached.done_at, reached.id)
                   AND o.done_at < now() - interval '15 seconds'
                 ORDER BY o.done_at, o.id LIMIT batch_size);
    unapplied := outbox_unapplied(ids);
    IF unapplied IS NOT NULL AND ids <> '{}' THEN
        INSERT INTO outbox_response (message_id, kind)
        SELECT unnest(unapplied), 'success' ON CONFLICT DO NOTHING;
        UPDATE outbox_sample SET compared_at = o.done_at, compared_id = o.id
        FROM outbox AS o
        WHERE o.id = ids[cardinality(ids)] AND o.done_at < now() - interval '15 seconds';
        IF FOUND AND cardinality(ids) = batch_size THEN
            RETURN false;
        END IF;
    END IF;

    DELETE FROM outbox_response
    WHERE ctid = ANY (ARRAY(
        SELECT own.ctid
        FROM outbox_effects(ARRAY(SELECT DISTINCT s.message_id FROM outbox_response AS s
                                  ORDER BY 1 DESC LIMIT batch_size)) AS e
        CROSS JOIN LATERAL (
            SELECT s.ctid FROM outbox_response AS s
            WHERE s.message_id = e.message_id
              AND (e.effect IN ('applied', 'resolved', 'purged')
                   OR e.effect = 'unverified' AND s.kind <> 'success')
            FOR UPDATE SKIP LOCKED) AS own));
    RETURN true;
END
$function$;

--- function outbox_complete_rename(integer)
CREATE OR REPLACE FUNCTION outbox_complete_rename(consumer integer)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    renamed outbox_direct_consumer;
    second outbox_direct_consumer;
BEGIN
    SELECT * INTO renamed FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    SELECT * INTO second FROM outbox_direct_consumer AS c WHERE c.inbox = renamed.next_name FOR UPDATE;
    IF FOUND THEN
        INSERT INTO outbox_direct_route AS r
            (consumer_id, aggregate_type, since, is_declared, is_routed, unlisted_since)
        SELECT consumer, s.aggregate_type, s.since, s.is_declared, s.is_routed, s.unlisted_since
        FROM outbox_direct_route AS s
        WHERE s.consumer_id = second.id
        ON CONFLICT (consumer_id, aggregate_type) DO UPDATE
        SET is_routed = excluded.is_routed, since = least(r.since, excluded.since),
            unlisted_since = least(r.unlisted_since, excluded.unlisted_since), unlisted_after = 0;
        INSERT INTO outbox_debt (consumer_id, aggregate_id, message_id, source, moved_to, owed_at)
        SELECT consumer, d.aggregate_id, d.message_id, d.source, d.moved_to, d.owed_at
        FROM outbox_debt AS d
        WHERE d.consumer_id = second.id
        ON CONFLICT DO NOTHING;
        DELETE FROM outbox_debt AS d WHERE d.consumer_id = second.id;
        DELETE FROM outbox_direct_consumer AS c WHERE c.id = second.id;
    END IF;
    UPDATE outbox_direct_consumer AS c
    SET inbox = c.next_name, next_name = NULL, former_name = c.inbox,
        behind_since = least(c.behind_since, second.behind_since)
    WHERE c.id = consumer;
    -- A hold on the former name would stop nothing.
    UPDATE outbox_hold AS h SET name = renamed.next_name
    WHERE (h.kind, h.name) = ('queue', renamed.inbox)
      AND NOT EXISTS (SELECT FROM outbox_hold AS o WHERE (o.kind, o.name) = ('queue', renamed.next_name));
END
$function$;

--- function outbox_confirm_original(text, text, interval)
CREATE OR REPLACE FUNCTION outbox_confirm_original(operator_name text, why text, move_within interval)
 RETURNS text
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    kept outbox_identity;
BEGIN
    INSERT INTO outbox_identity (source, move_expected_until) VALUES (outbox_audited_source(), now() + move_within)
    ON CONFLICT (one) DO UPDATE SET location = excluded.location, move_expected_until = excluded.move_expected_until
    RETURNING * INTO kept;

    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'source', 'outbox', 'outbox', why, jsonb_build_object('source', kept.source),
            jsonb_strip_nulls(jsonb_build_object('source', kept.source, 'move_expected_until', kept.move_expected_until)));
    RETURN kept.source;
END
$function$;

--- function outbox_decide_call(bigint[], bigint[], text, text, text, text, text)
CREATE OR REPLACE FUNCTION outbox_decide_call(ids bigint[], lease_versions bigint[], expected_status text, decision text, answer text, operator_name text, why text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '5s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    seen record;
    message record;
    was outbox_call;
BEGIN
    FOR seen IN SELECT * FROM unnest(ids, lease_versions) AS s (id, lease_version) ORDER BY s.id LOOP
        SELECT o.aggregate_id, o.status, o.attempts, o.lease_version INTO message
        FROM outbox AS o WHERE o.id = seen.id FOR UPDATE;
        CONTINUE WHEN (message.status, message.lease_version) IS DISTINCT FROM (expected_status, seen.lease_version);

        PERFORM outbox_note_tries(seen.id, true);
        SELECT * INTO STRICT was FROM outbox_call AS c WHERE c.message_id = seen.id;

        IF decision IN ('not-executed', 'supply-result') AND was.answered_at IS NOT NULL AND NOT was.is_supplied THEN
            RAISE EXCEPTION 'the call of message % has returned its result: retry it without further options', seen.id
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;

        CASE decision
        WHEN 'not-executed' THEN
            UPDATE outbox_call AS c
            SET called_at = NULL, is_key_expired = false, result = NULL, answered_at = NULL, is_supplied = false
            WHERE c.message_id = seen.id;
        WHEN 'supply-result' THEN
            UPDATE outbox_call AS c SET result = answer, answered_at = now(), is_supplied = true, is_key_expired = false
            WHERE c.message_id = seen.id;
        WHEN 'discard-result' THEN
            CONTINUE WHEN was.answered_at IS NULL;
            UPDATE outbox_call AS c
            SET called_at = least(c.called_at, c.answered_at), result = NULL, answered_at = NULL, is_supplied = false
            WHERE c.message_id = seen.id;
        WHEN 'keep-result' THEN
            CONTINUE WHEN was.answered_at IS NULL;
        END CASE;

        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, decision, 'message', seen.id::text, message.aggregate_id, why,
                jsonb_strip_nulls(jsonb_build_object(
                    'status', message.status, 'attempts', message.attempts,
                    'called_at', was.called_at, 'answered_at', was.answered_at)),
                jsonb_build_object('status', message.status));
    END LOOP;
END
$function$;

--- function outbox_declare_handled_types(text[], text[], text[])
CREATE OR REPLACE FUNCTION outbox_declare_handled_types(aggregate_types text[], event_types text[], ignored text[])
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    -- Two releases that start together would otherwise leave a mixture.
    LOCK TABLE outbox_handled_type IN SHARE ROW EXCLUSIVE MODE;

    DELETE FROM outbox_handled_type AS h
    WHERE (h.aggregate_type, h.event_type) NOT IN (SELECT * FROM unnest(aggregate_types, event_types));
    INSERT INTO outbox_handled_type (aggregate_type, event_type)
    SELECT * FROM unnest(aggregate_types, event_types)
    ON CONFLICT DO NOTHING;

    UPDATE outbox_identity AS i SET ignored_event_types = ignored WHERE i.ignored_event_types <> ignored;
END
$function$;

--- function outbox_declare_remote_types(text[], text[])
CREATE OR REPLACE FUNCTION outbox_declare_remote_types(aggregate_types text[], event_types text[])
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    INSERT INTO outbox_remote_type (aggregate_type, event_type)
    SELECT * FROM unnest(aggregate_types, event_types) ORDER BY 1, 2
    ON CONFLICT DO NOTHING;
END
$function$;

--- function outbox_delete_dependents()
CREATE OR REPLACE FUNCTION outbox_delete_dependents()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        DELETE FROM outbox_replaced WHERE true;
        DELETE FROM outbox_failure WHERE true;
        DELETE FROM outbox_failure_text WHERE true;
        DELETE FROM outbox_call WHERE true;
        DELETE FROM outbox_cause WHERE true;
        DELETE FROM outbox_repeat WHERE true;
        DELETE FROM outbox_unhandled WHERE true;
        DELETE FROM outbox_reordered WHERE true;
        DELETE FROM outbox_wait WHERE true;
        DELETE FROM outbox_skip_notice WHERE true;
        DELETE FROM outbox_absent WHERE state = 'awaited';
        RETURN NULL;
    END IF;
    IF EXISTS (SELECT FROM outbox_wait) THEN
        DELETE FROM outbox_wait AS w USING deleted AS d WHERE (w.aggregate_id, w.message_id) = (d.aggregate_id, d.id);
    END IF;
    IF EXISTS (SELECT FROM outbox_replaced) THEN
        DELETE FROM outbox_replaced AS r WHERE r.message_id IN (SELECT d.id FROM deleted AS d);
    END IF;
    IF EXISTS (SELECT FROM outbox_failure) THEN
        DELETE FROM outbox_failure AS f WHERE f.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_failure_text) THEN
        DELETE FROM outbox_failure_text AS t WHERE t.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_call) THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_skip_notice) THEN
        DELETE FROM outbox_skip_notice AS n WHERE n.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_repeat) THEN
        UPDATE outbox_repeat AS p SET body = NULL WHERE p.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    IF EXISTS (SELECT FROM outbox_unhandled) THEN
        DELETE FROM outbox_unhandled AS u WHERE u.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    END IF;
    DELETE FROM outbox_cause AS c WHERE c.message_id = ANY (ARRAY(SELECT d.id FROM deleted AS d));
    RETURN NULL;
END
$function$;

--- function outbox_discarded_among(text[])
CREATE OR REPLACE FUNCTION outbox_discarded_among(event_types text[])
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN (SELECT 'the inbox would discard ' || string_agg(DISTINCT t.name, ', ' ORDER BY t.name)
                   || ', although there are functions for them: add each type to `event-type` in outbox.toml, and '
                   || 'run `outbox migrate`'
            FROM unnest(event_types) AS t (name)
            WHERE EXISTS (SELECT FROM outbox_subscription)
              AND NOT EXISTS (SELECT FROM outbox_subscription AS s
                              WHERE s.event_type = regexp_replace(t.name COLLATE "C", '([.]v[0-9]+)+$', '')));
END
$function$;

--- function outbox_due_at(timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_due_at(created_at timestamp with time zone, scheduled_at timestamp with time zone, available_at timestamp with time zone, first_tried_at timestamp with time zone)
 RETURNS timestamp with time zone
 LANGUAGE sql
 STABLE
AS $function$
    SELECT CASE
        -- Also a message that was scheduled before this migration, or by an UPDATE.
        WHEN first_tried_at IS NULL AND available_at > now() THEN available_at
        WHEN scheduled_at IS NULL THEN created_at
        -- An operator's retry makes it due before its time.
        ELSE greatest(created_at, least(scheduled_at, available_at, first_tried_at)) END
$function$;

--- function outbox_effects(bigint[])
CREATE OR REPLACE FUNCTION outbox_effects(ids bigint[])
 RETURNS TABLE(message_id bigint, effect text, applied_at timestamp with time zone)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    m record;
    recorded_under bigint;
BEGIN
    FOREACH message_id IN ARRAY coalesce(ids, '{}') LOOP
        SELECT o.status, o.skip_reason INTO m
        FROM outbox AS o WHERE o.id = outbox_effects.message_id;
        SELECT a.applied_at, coalesce(a.lease_version, -1) INTO applied_at, recorded_under
        FROM outbox_applied AS a WHERE a.message_id = outbox_effects.message_id;

        IF m.skip_reason IS NOT NULL THEN
            effect := 'resolved';
        ELSIF m.status IS NULL THEN
            effect := CASE WHEN applied_at IS NULL THEN 'purged' ELSE 'applied' END;
        ELSIF applied_at IS NOT NULL THEN
            effect := CASE
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind, s.lease_version)
                                 = (outbox_effects.message_id, 'refusal', recorded_under)) THEN 'refused'
                ELSE 'applied' END;
        ELSIF m.status <> 'done' THEN
            effect := CASE
                WHEN EXISTS (SELECT FROM outbox_response AS s
                             WHERE (s.message_id, s.kind) = (outbox_effects.message_id, 'success'))
                THEN 'unapplied' ELSE 'waiting' END;
        ELSIF outbox_required_types() <> '{}' THEN
            -- In an outbox, a trigger has ensured that it needed no record when it became done.
            effect := 'resolved';
        ELSE
            -- Handlers that never call outbox_apply contradict nothing.
            effect := CASE WHEN (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL
                           THEN 'unverified' ELSE 'unapplied' END;
        END IF;

        IF effect IN ('unapplied', 'refused') AND m.status = 'done' THEN
            -- An erased message has no digest.
            IF NOT EXISTS (SELECT FROM outbox_received AS r
                           WHERE r.message_id = outbox_effects.message_id AND r.digest IS NOT NULL)
                OR EXISTS (SELECT FROM outbox_resend_item AS i
                           WHERE i.message_id = outbox_effects.message_id AND i.copy_id IS NOT NULL)
            THEN
                effect := 'resolved';
            END IF;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$function$;

--- function outbox_end_call(bigint, bigint, boolean, text, text)
CREATE OR REPLACE FUNCTION outbox_end_call(wanted bigint, version bigint, was_tried boolean, ending text, answer text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '1s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NOT outbox_lock_call(wanted, version, was_tried) THEN
        RETURN false;
    END IF;

    CASE ending
    WHEN 'answered' THEN
        UPDATE outbox_call AS c SET result = answer, answered_at = now() WHERE c.message_id = wanted;
    WHEN 'not_executed' THEN
        UPDATE outbox_call AS c SET noted_at = clock_timestamp(), noted_tries = outbox_failed_tries(wanted) + 1
        WHERE c.message_id = wanted;
    WHEN 'recorded' THEN
        DELETE FROM outbox_call AS c WHERE c.message_id = wanted;
    END CASE;
    RETURN FOUND;
END
$function$;

--- function outbox_end_catch_up(integer)
CREATE OR REPLACE FUNCTION outbox_end_catch_up(consumer integer)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    UPDATE outbox_direct_consumer AS c SET behind_since = NULL, trouble = NULL, turn_until = NULL
    WHERE c.id = consumer AND c.behind_since IS NOT NULL AND c.next_key IS NULL AND c.waits_for IS NULL
      AND NOT EXISTS (SELECT FROM outbox_debt AS d WHERE d.consumer_id = consumer)
      AND NOT EXISTS (SELECT FROM outbox_direct_route AS r
                      WHERE r.consumer_id = consumer AND r.unlisted_since IS NOT NULL);
    RETURN FOUND;
END
$function$;

--- function outbox_end_restore(timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_end_restore(since timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    UPDATE outbox_restore AS r SET arrives_until = clock_timestamp()
    WHERE r.noted_at >= since AND r.arrives_until > clock_timestamp();
END
$function$;

--- function outbox_enqueue(text, text, text, jsonb, jsonb, timestamp with time zone, boolean)
CREATE OR REPLACE FUNCTION outbox_enqueue(aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb DEFAULT '{}'::jsonb, available_at timestamp with time zone DEFAULT now(), ordered boolean DEFAULT true)
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
#variable_conflict use_column
DECLARE
    body CONSTANT text COLLATE "C" := payload;
    refusal text;
    new_id bigint;
    application name;
    setting text;
BEGIN
    IF (headers = '{}' AND octet_length(aggregate_id) <= 108
        AND (aggregate_id || ' ' || aggregate_type || ' ' || event_type) COLLATE "C"
            ~ '^[!-~]+ [!-~]+ [!-~]+$'
        AND octet_length(body || aggregate_type || event_type) < 1000000
        AND body !~ '[\uFFFE\uFFFF]') IS NOT TRUE
    THEN
        refusal := outbox_refusal(aggregate_type, aggregate_id, event_type, payload, headers, ordered);
        IF refusal IS NOT NULL THEN
            RAISE EXCEPTION '%', refusal USING ERRCODE = 'check_violation';
        END IF;
    END IF;
    IF ordered THEN
        application := current_setting('application_name');
        setting := set_config('application_name',
            ('guard: ' || aggregate_id || ' | ' || application::text)::name, true);
        IF current_setting('lock_timeout') = '0' THEN
            INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_enqueue.aggregate_id)
            ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        ELSE
            PERFORM outbox_guard_in_time(aggregate_id);
        END IF;
        setting := set_config('application_name', application, true);
    END IF;
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered)
    VALUES (outbox_enqueue.aggregate_type, outbox_enqueue.aggregate_id, outbox_enqueue.event_type,
            outbox_enqueue.payload, outbox_enqueue.headers, outbox_enqueue.available_at,
            outbox_enqueue.ordered)
    RETURNING id INTO new_id;
    setting := set_config('outbox.guarded', '', true);
    RETURN new_id;
END
$function$;

--- function outbox_enqueue_or_gate(text, text, text, text, text, timestamp with time zone, boolean, boolean, text)
CREATE OR REPLACE FUNCTION outbox_enqueue_or_gate(aggregate_type text, aggregate_id text, event_type text, payload text, headers text, available_at timestamp with time zone, ordered boolean, is_text boolean, problem text DEFAULT NULL::text)
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    -- Arguments inherit the collation of the caller's columns, which may not support patterns.
    key text COLLATE "default" := nullif(aggregate_id COLLATE "C", '');
    is_ordered boolean := coalesce(ordered, true);
    due timestamptz := coalesce(available_at, now());
    parsed record;
    excess record;
    error text;
    codes text;
    new_id bigint;
    application name;
    setting text;
BEGIN
    parsed := outbox_parse(
        aggregate_type COLLATE "default", coalesce(key, CASE WHEN NOT is_ordered THEN 'no-key' END),
        event_type, payload, headers, '{}', is_ordered, is_text);
    excess := outbox_excess(aggregate_type, event_type, parsed.payload, parsed.headers, is_ordered,
                            current_setting('outbox.cause', true));
    error := 'InvalidContent: ' || coalesce(
        left(problem, 400) || '; correct it with `outbox replace` and --payload-file'
            || CASE WHEN key IS NULL AND is_ordered THEN ' and --set-aggregate-id' ELSE '' END,
        parsed.problem,
        excess.problem || '; correct it with `outbox replace` and ' || excess.options);
    IF error IS NOT NULL THEN
        codes := 'InvalidContent';
        parsed.payload := 'null'::jsonb;
        parsed.headers := '{"outbox:body": "invalid"}'::jsonb;
    END IF;
    IF due < '0001-01-01 00:00:00+00' OR due >= '10000-01-01 00:00:00+00' THEN
        due := now();
        codes := concat_ws(',', codes, 'InvalidTime');
        error := concat_ws('. ', error, 'InvalidTime: available_at is outside the years 1 to 9999: '
                                        '`outbox retry` or `replace` sends the message now');
    END IF;

    IF key IS NULL THEN
        -- The trigger outbox_unordered appends the id.
        key := 'no-key';
        is_ordered := false;
    ELSIF length(key) > 256 THEN
        -- Fits an index entry, stays invalid, and keeps equal keys in one aggregate.
        key := left(key, 128) || '...' || md5(key);
    END IF;
    IF is_ordered THEN
        application := current_setting('application_name');
        setting := set_config('application_name',
            ('guard: ' || key || ' | ' || application::text)::name, true);
        IF current_setting('lock_timeout') = '0' THEN
            INSERT INTO outbox_guard (aggregate_id) VALUES (key)
            ON CONFLICT ON CONSTRAINT outbox_guard_pkey
            DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        ELSE
            PERFORM outbox_guard_in_time(key);
        END IF;
        setting := set_config('application_name', application, true);
    END IF;

    setting := set_config('outbox.guarded', 'on', true);
    IF error IS NULL THEN
        INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers,
                            available_at, ordered)
        VALUES (aggregate_type, key, event_type, parsed.payload, parsed.headers, due, is_ordered)
        RETURNING id INTO new_id;
        setting := set_config('outbox.guarded', '', true);
        RETURN new_id;
    END IF;

    -- newest_at_death is 0: nothing can have overtaken a message that was never pending.
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at,
                        ordered, status, last_error, error_code, died_at, newest_at_death)
    VALUES (coalesce(nullif(left(aggregate_type, 1048576), ''), '(missing)'), key,
            coalesce(nullif(left(event_type, 1048576), ''), '(missing)'),
            parsed.payload, parsed.headers, due, is_ordered, 'dead', error, codes, now(), 0)
    RETURNING id INTO new_id;
    setting := set_config('outbox.guarded', '', true);
    INSERT INTO outbox_replaced (message_id, audit_id, original_payload, original_headers,
                                 original_fields)
    VALUES (new_id, 0, payload, headers, jsonb_build_object(
        'aggregate_type', left(aggregate_type, 1048576), 'aggregate_id', left(aggregate_id, 1048576),
        'event_type', left(event_type, 1048576), 'available_at', available_at,
        'ordered', coalesce(ordered, true), 'is_text', coalesce(is_text, false),
        'problem', left(problem, 1000)));
    RETURN new_id;
END
$function$;

--- function outbox_erase(bigint[], text, text)
CREATE OR REPLACE FUNCTION outbox_erase(ids bigint[], operator_name text, why text)
 RETURNS SETOF bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    given_id bigint;
    next_id bigint;
    audited_names text[];
    was record;
    audited_key text;
BEGIN
    FOREACH given_id IN ARRAY ids LOOP
        -- A move behind a late message gives a message a new id, and its older audit entries keep the former ones.
        next_id := coalesce((SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = given_id), given_id);
        audited_names := next_id::text
            || ARRAY(SELECT r.former_id::text FROM outbox_reordered AS r WHERE r.message_id = next_id);

        SELECT o.aggregate_id, o.status, o.attempts INTO was
        FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        IF was.status <> 'done' THEN
            RAISE EXCEPTION 'message % is %: only a sent or skipped message can be erased',
                next_id, was.status USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        UPDATE outbox AS o
        SET payload = 'null', headers = '{"outbox:body": "erased"}', last_error = NULL, cause_key = NULL
        WHERE o.id = next_id;
        DELETE FROM outbox_replaced AS r WHERE r.message_id = next_id;
        DELETE FROM outbox_failure AS f WHERE f.message_id = next_id;
        DELETE FROM outbox_failure_text AS t WHERE t.message_id = next_id;
        DELETE FROM outbox_call AS c WHERE c.message_id = next_id;
        WITH redacted AS (
            UPDATE outbox_audit AS a SET before = a.before - 'last_error'
            WHERE a.kind = 'message' AND a.name = ANY (audited_names) AND a.before ? 'last_error'
            RETURNING a.aggregate_id
        ), received AS (
            -- A digest would confirm a guess of the contents.
            UPDATE outbox_received AS r SET digest = NULL
            WHERE r.message_id = next_id AND r.digest IS NOT NULL
            RETURNING r.aggregate_id)
        SELECT max(r.aggregate_id) INTO audited_key
        FROM (TABLE redacted UNION ALL TABLE received) AS r;
        CONTINUE WHEN was.status IS NULL AND audited_key IS NULL;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'erase', 'message', next_id::text,
                coalesce(was.aggregate_id, audited_key), why,
                jsonb_build_object('status', coalesce(was.status, 'purged'), 'attempts', was.attempts),
                jsonb_build_object('status', coalesce(was.status, 'purged')));
        RETURN NEXT given_id;
    END LOOP;
END
$function$;

--- function outbox_excess(text, text, jsonb, jsonb, boolean, text)
CREATE OR REPLACE FUNCTION outbox_excess(aggregate_type text, event_type text, payload jsonb, headers jsonb, needs_link boolean, handling text, OUT problem text, OUT options text)
 RETURNS record
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    cause_name CONSTANT text :=
        (nullif(handling, '')::jsonb ->> 'source') || (nullif(handling, '')::jsonb ->> 'id');
    is_text CONSTANT boolean := headers ->> 'outbox:body' = 'text';
    -- 67 bytes: the names and types of the outbox's three attributes, and an id of 16 digits.
    size bigint := 67::bigint + octet_length(event_type) + octet_length(aggregate_type)
        + octet_length(CASE WHEN is_text THEN payload #>> '{}' ELSE payload::text END);
    most integer := 7;
    own integer := 0;
BEGIN
    IF needs_link THEN
        most := most - 1;
        size := size + 512;
    END IF;
    IF cause_name IS NOT NULL THEN
        most := most - 1;
        -- An upper bound: percent-encoding can triple the name.
        size := size + 128 + 3 * octet_length(cause_name);
    END IF;

    IF headers <> '{}' AND jsonb_typeof(headers) = 'object' THEN
        SELECT count(*) FILTER (WHERE lower(h.name COLLATE "C") NOT IN ('traceparent', 'tracestate')),
               size + coalesce(sum(octet_length(h.name) + length('String')
                                   + octet_length(coalesce(h.value, 'null'))), 0)
        INTO own, size
        FROM jsonb_each_text(headers) AS h (name, value)
        WHERE h.name <> 'outbox:body' AND (h.name <> 'outbox-cause' OR cause_name IS NULL);
    END IF;

    IF own > most THEN
        problem := format('%s headers: SQS has room for %s, beside the outbox''s own attributes', own,
                          CASE WHEN cause_name IS NULL THEN '6, or 7 in an unordered message'
                               ELSE '5 in a handler, or 6 in an unordered message' END)
                   || '; move the others into the payload';
        options := '--remove-header or --headers-file';
    ELSIF size > 1048576 THEN
        problem := format('at least %s bytes with attributes: the SQS maximum is 1048576; '
                          'store the payload elsewhere and send a reference', size);
        options := '--payload-file';
    END IF;
END
$function$;

--- function outbox_exclude(text, text[], bigint[])
CREATE OR REPLACE FUNCTION outbox_exclude(sender text, aggregate_ids text[], outbox_ids bigint[])
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    excluded bigint;
BEGIN
    PERFORM outbox_lock_aggregates(aggregate_ids);

    UPDATE outbox_absent AS a SET state = 'excluded', noted_at = now()
    FROM unnest(aggregate_ids, outbox_ids) AS m (aggregate_id, outbox_id)
    WHERE (a.aggregate_id, a.source, a.outbox_id) = (m.aggregate_id, sender, m.outbox_id) AND a.state = 'awaited';
    GET DIAGNOSTICS excluded = ROW_COUNT;

    PERFORM outbox_place(m.aggregate_id) FROM (SELECT DISTINCT unnest(aggregate_ids)) AS m (aggregate_id);
    RETURN excluded;
END
$function$;

--- function outbox_expected_since(outbox_incoming, text, text, text)
CREATE OR REPLACE FUNCTION outbox_expected_since(message outbox_incoming, queue_name text, previous_aggregate_type text, previous_event_type text)
 RETURNS timestamp with time zone
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    of_previous_aggregate_type CONSTANT text := outbox_stream(message.source, previous_aggregate_type, '');
    of_own_aggregate_type CONSTANT text := outbox_stream(message.source, message.aggregate_type, '');
    arrived record;
    handled_since timestamptz;
    listed_since timestamptz;
BEGIN
    SELECT min(r.since) AS through_topic,
           min(r.since) FILTER (WHERE starts_with(r.stream, of_previous_aggregate_type)) AS aggregate_type,
           min(r.since) FILTER (
               WHERE r.stream = outbox_stream(message.source, previous_aggregate_type, previous_event_type)) AS event_type
    INTO arrived
    FROM outbox_reading AS r
    WHERE r.queue = queue_name
      AND (starts_with(r.stream, of_previous_aggregate_type) OR starts_with(r.stream, of_own_aggregate_type));

    SELECT greatest(h.since, arrived.through_topic) INTO handled_since
    FROM outbox_handled_type AS h
    WHERE (h.aggregate_type, h.event_type) = (previous_aggregate_type, previous_event_type)
      AND arrived.through_topic IS NOT NULL;

    -- The list names no aggregate type, so it counts only for one that has arrived.
    SELECT greatest(s.since, arrived.aggregate_type) INTO listed_since
    FROM outbox_subscription AS s
    WHERE s.event_type = regexp_replace(previous_event_type COLLATE "C", '([.]v[0-9]+)+$', '')
      AND arrived.aggregate_type IS NOT NULL
      AND NOT EXISTS (SELECT FROM outbox_identity AS i WHERE previous_event_type = ANY (i.ignored_event_types));

    RETURN least(arrived.event_type, handled_since, listed_since);
END
$function$;

--- function outbox_failed_tries(bigint)
CREATE OR REPLACE FUNCTION outbox_failed_tries(wanted bigint)
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN coalesce(
        (SELECT f.number FROM outbox_failure AS f WHERE f.message_id = wanted ORDER BY f.number DESC LIMIT 1), 0);
END
$function$;

--- function outbox_fall_behind(text)
CREATE OR REPLACE FUNCTION outbox_fall_behind(inbox_name text)
 RETURNS integer
 LANGUAGE plpgsql
AS $function$
DECLARE
    consumer integer;
BEGIN
    -- During a rename, dispatchers with either name can run, and neither may hold up its other inboxes.
    SELECT c.id INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.former_name)
    ORDER BY c.inbox = inbox_name DESC
    LIMIT 1
    FOR KEY SHARE;
    IF NOT FOUND THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', inbox_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET behind_since = now()
    WHERE c.id = consumer AND c.behind_since IS NULL;
    RETURN consumer;
END
$function$;

--- function outbox_follow_links(outbox_incoming[])
CREATE OR REPLACE FUNCTION outbox_follow_links(messages outbox_incoming[])
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    message outbox_incoming;
    doubtful integer[];
    place integer;
    fields text[];
    sent record;
    lacking record;
BEGIN
    -- The usual message has its predecessor, nothing is awaited in its aggregate, and it is no first of its kind.
    doubtful := ARRAY(
        SELECT m.place
        FROM (SELECT (unnest(messages)).aggregate_id COLLATE "C", (unnest(messages)).source COLLATE "C",
                     (unnest(messages)).link, generate_subscripts(messages, 1) AS place) AS m
        WHERE EXISTS (SELECT FROM outbox_absent AS a
                      WHERE a.aggregate_id = m.aggregate_id AND a.state = 'awaited' OFFSET 0)
           OR m.link IS NOT NULL AND NOT EXISTS (
                  SELECT FROM outbox_reading AS r
                  WHERE r.queue = split_part(m.link, ' ', 1) COLLATE "C"
                    AND r.stream = CASE WHEN split_part(m.link, ' ', 3) <> 'topic' THEN ''
                                        ELSE outbox_stream(m.source, messages[m.place].aggregate_type,
                                                           messages[m.place].event_type) END COLLATE "C"
                  OFFSET 0)
           OR split_part(m.link, ' ', 5) <> '' AND NOT EXISTS (
                  SELECT FROM outbox_received AS r
                  WHERE r.aggregate_id = m.aggregate_id AND r.source = m.source
                    AND r.outbox_id = nullif(split_part(m.link, ' ', 5), '')::bigint OFFSET 0));
    IF doubtful = '{}' THEN
        RETURN false;
    END IF;

    -- Sorted, because a concurrent store may insert the same rows. A discarded type is not being read.
    INSERT INTO outbox_reading (queue, stream)
    SELECT DISTINCT split_part(m.link, ' ', 1),
           CASE WHEN split_part(m.link, ' ', 3) <> 'topic' THEN ''
                ELSE outbox_stream(m.source, m.aggregate_type, m.event_type) END
    FROM unnest(messages) AS m
    WHERE split_part(m.link, ' ', 3) <> 'topic' OR m.link IS NOT NULL AND m.payload IS NOT NULL
    ORDER BY 1, 2
    ON CONFLICT DO NOTHING;

    FOREACH place IN ARRAY doubtful LOOP
        message := messages[place];
        DELETE FROM outbox_absent AS a
        WHERE (a.aggregate_id, a.source, a.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
          AND a.state = 'awaited';
        IF FOUND AND message.payload IS NULL THEN
            INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
            VALUES (message.aggregate_id, message.source, message.outbox_id, 'discarded');
        END IF;

        IF split_part(message.link, ' ', 5) <> '' AND outbox_lacks_predecessor(message) THEN
            fields := string_to_array(message.link, ' ');
            sent := outbox_predecessor_sent(fields);
            INSERT INTO outbox_absent (
                aggregate_id, source, outbox_id, state, event_type, is_from_topic, is_from_run, unread_queue)
            VALUES (message.aggregate_id, message.source, fields[5]::bigint, 'awaited',
                    outbox_percent_decode(nullif(fields[8], '-')), fields[3] = 'topic', fields[3] = 'run',
                    (SELECT r.queue FROM outbox_reading AS r
                     WHERE r.queue = nullif(sent.queue, '') AND r.stream = '' AND r.since > sent.tried_at
                       AND fields[3] <> 'topic'));
        END IF;
    END LOOP;

    FOR lacking IN
        SELECT arrived.aggregate_id, arrived.source, first.outbox_id
        FROM (SELECT DISTINCT messages[d.place].aggregate_id COLLATE "C", messages[d.place].source COLLATE "C"
              FROM unnest(doubtful) AS d (place)) AS arrived (aggregate_id, source)
        CROSS JOIN LATERAL (
            SELECT a.outbox_id FROM outbox_absent AS a
            WHERE a.aggregate_id = arrived.aggregate_id AND a.source = arrived.source AND a.state = 'awaited'
            ORDER BY a.outbox_id LIMIT 1) AS first
    LOOP
        PERFORM outbox_begin_wait(lacking.aggregate_id, lacking.source, lacking.outbox_id);
    END LOOP;
    RETURN true;
END
$function$;

--- function outbox_forget_routes(integer, text[], text, text)
CREATE OR REPLACE FUNCTION outbox_forget_routes(consumer integer, type_names text[], operator_name text, why text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    DELETE FROM outbox_direct_route AS r WHERE r.consumer_id = consumer AND r.aggregate_type = ANY (type_names);
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT operator_name, 'remove', 'queue', c.inbox, why,
           jsonb_build_object('aggregate_types', type_names, 'behind_since', c.behind_since), '{}'
    FROM outbox_direct_consumer AS c
    WHERE c.id = consumer;
    DELETE FROM outbox_direct_consumer AS c
    WHERE c.id = consumer AND NOT EXISTS (SELECT FROM outbox_direct_route AS r WHERE r.consumer_id = consumer);
END
$function$;

--- function outbox_forget_traits()
CREATE OR REPLACE FUNCTION outbox_forget_traits()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF (TG_OP = 'DELETE' OR NEW.digest IS NULL) AND OLD.outbox_id IS NULL THEN
        DELETE FROM outbox_repeat WHERE message_id = OLD.message_id;
        DELETE FROM outbox_unhandled WHERE message_id = OLD.message_id;
    END IF;
    IF TG_OP = 'DELETE' THEN
        DELETE FROM outbox_received_traits WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_cause WHERE message_id = OLD.message_id;
        DELETE FROM outbox_received_alias WHERE message_id = OLD.message_id;
    ELSIF NEW.digest IS NULL THEN
        UPDATE outbox_received_traits SET body_hash = NULL, external_hash = NULL
        WHERE message_id = OLD.message_id;
        UPDATE outbox_received_cause SET digest = NULL WHERE message_id = OLD.message_id;
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_guard_in_time(text)
CREATE OR REPLACE FUNCTION outbox_guard_in_time(aggregate_id text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
#variable_conflict use_column
BEGIN
    IF current_setting('outbox.group', true) <> '' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_guard_in_time.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
        RETURN;
    END IF;

    BEGIN
        INSERT INTO outbox_guard (aggregate_id) VALUES (outbox_guard_in_time.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    EXCEPTION WHEN lock_not_available THEN
        RAISE EXCEPTION 'another transaction has written a message for aggregate % and did not end within lock_timeout (%): repeat yours, and write messages last, right before the commit',
            outbox_guard_in_time.aggregate_id, current_setting('lock_timeout')
            USING ERRCODE = 'lock_not_available';
    END;
END
$function$;

--- function outbox_guard_insert()
CREATE OR REPLACE FUNCTION outbox_guard_insert()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    application name;
    setting text;
BEGIN
    -- An id that was drawn for this row is the last one that this session has drawn. Any other was given.
    BEGIN
        IF NEW.id <> currval(ids) THEN
            RETURN NEW;
        END IF;
    EXCEPTION WHEN object_not_in_prerequisite_state THEN
        -- it has drawn none
        RETURN NEW;
    END;
    application := current_setting('application_name');
    setting := set_config('application_name',
        ('guard: ' || NEW.aggregate_id || ' | ' || application::text)::name, true);
    IF current_setting('lock_timeout') = '0' THEN
        INSERT INTO outbox_guard (aggregate_id) VALUES (NEW.aggregate_id)
        ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    ELSE
        PERFORM outbox_guard_in_time(NEW.aggregate_id);
    END IF;
    setting := set_config('application_name', application, true);
    -- The id was drawn before the guard was taken, so the guard's last holder may have a higher one.
    IF NEW.id <> pg_sequence_last_value(ids) THEN
        NEW.id := nextval(ids);
    END IF;
    RETURN NEW;
END
$function$;

--- function outbox_had_link_digested(outbox_incoming, outbox_received)
CREATE OR REPLACE FUNCTION outbox_had_link_digested(message outbox_incoming, known outbox_received)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    link CONSTANT text := coalesce(
        (SELECT o.headers ->> 'outbox-link' FROM outbox AS o WHERE o.id = known.message_id),
        substr(message.link, strpos(message.link, ' ') + 1));
    attributes jsonb;
BEGIN
    IF link IS NULL THEN
        RETURN false;
    END IF;

    attributes := message.headers
        - '{traceparent,tracestate,Replayed,outbox:body,outbox:source,outbox:id,outbox:time,outbox:moved-to}'::text[]
        || jsonb_strip_nulls(jsonb_build_object(
            'outbox-link', link, 'aggregate-type', message.aggregate_type, 'event-type', message.event_type,
            'created-at', CASE WHEN split_part(link, ' ', 3) = '-' THEN message.headers -> 'outbox:time' END));
    RETURN known.digest = sha256(convert_to(attributes::text || (message.payload #>> '{}'), getdatabaseencoding()));
END
$function$;

--- function outbox_has_arrival(timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_has_arrival(since timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN EXISTS (
        SELECT FROM outbox_audit AS a
        WHERE a.kind = 'aggregate' AND a.action = 'unhold' AND a.after ? 'arrived_from' AND a.answered_at >= since);
END
$function$;

--- function outbox_held_routes(jsonb)
CREATE OR REPLACE FUNCTION outbox_held_routes(routes jsonb)
 RETURNS text[]
 LANGUAGE plpgsql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN ARRAY(
        SELECT r.destination
        FROM outbox_route_inboxes(routes) AS r
        CROSS JOIN outbox_inbox_is_held(r.inbox) AS is_held
        GROUP BY r.destination
        HAVING bool_and(is_held));
END
$function$;

--- function outbox_inbox_is_held(text)
CREATE OR REPLACE FUNCTION outbox_inbox_is_held(inbox text)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN EXISTS (
        SELECT FROM outbox_hold AS h
        WHERE h.kind = 'queue' AND h.name > 'inbox:' AND h.name < 'inbox;'
          AND inbox COLLATE "C" = ANY (string_to_array(h.name, '+')));
END
$function$;

--- function outbox_inbox_key()
CREATE OR REPLACE FUNCTION outbox_inbox_key()
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN extract(epoch FROM pg_postmaster_start_time()) || '/' || pg_relation_filepath('outbox_watermark');
END
$function$;

--- function outbox_intact_since()
CREATE OR REPLACE FUNCTION outbox_intact_since()
 RETURNS timestamp with time zone
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    -- Nothing was stored since the server changed, so that change has no time yet.
    IF pg_sequence_last_value('outbox_server') <> outbox_server_key() THEN
        RETURN now();
    END IF;
    RETURN greatest(pg_postmaster_start_time(), to_timestamp(pg_sequence_last_value('outbox_server_since') / 1e6));
END
$function$;

--- function outbox_invalid_part(text, text, text, jsonb, jsonb, boolean)
CREATE OR REPLACE FUNCTION outbox_invalid_part(aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb, ordered boolean)
 RETURNS text
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    -- SQS allows the characters of XML 1.0.
    no_character CONSTANT text := '[\u0001-\u0008\u000B\u000C\u000E-\u001F\uFFFE\uFFFF]';
    longest CONSTANT integer := CASE WHEN ordered THEN 128 ELSE 108 END;
    body text;
    header record;
BEGIN
    IF aggregate_type = '' THEN RETURN 'aggregate_type is empty: provide a value'; END IF;
    IF aggregate_id = '' THEN RETURN 'aggregate_id is empty: provide a value'; END IF;
    IF event_type = '' THEN RETURN 'event_type is empty: provide a value'; END IF;
    IF aggregate_id COLLATE "C" ~ '[^!-~]' THEN
        RETURN format(
            'aggregate_id contains ''%s'': SQS allows only ASCII letters, digits and punctuation',
            substring(aggregate_id COLLATE "C" FROM '[^!-~]'));
    END IF;
    IF length(aggregate_id) > longest THEN
        RETURN format(
            'aggregate_id has %s characters: SQS requires a message group id of 1 to 128%s',
            length(aggregate_id),
            CASE WHEN NOT ordered THEN ', of which an unordered message needs 20 for its own id' END);
    END IF;
    IF headers ->> 'outbox:body' = 'text' THEN
        IF jsonb_typeof(payload) <> 'string' THEN
            RETURN 'a text body must be a JSON string: pass to_jsonb(body::text)';
        END IF;
        body := payload #>> '{}';
        headers := headers - 'outbox:body';
        IF body = '' THEN RETURN 'payload is empty: provide a value'; END IF;
        IF body COLLATE "C" ~ no_character THEN
            RETURN 'payload contains a control character, U+FFFE or U+FFFF: SQS does not allow it';
        END IF;
    ELSIF headers ? 'outbox-binary' AND jsonb_typeof(payload) IN ('number', 'boolean', 'null') THEN
        RETURN 'header name "outbox-binary" marks a binary body, so this payload would be read as Base64: rename it';
    ELSE
        body := payload::text;
        IF body COLLATE "C" ~ '[\uFFFE\uFFFF]' THEN
            RETURN 'payload contains U+FFFE or U+FFFF: SQS does not allow this character';
        END IF;
    END IF;
    IF event_type ~ no_character THEN
        RETURN 'attribute "event-type" contains a character that SQS does not allow';
    END IF;
    IF aggregate_type ~ no_character THEN
        RETURN 'attribute "aggregate-type" contains a character that SQS does not allow';
    END IF;
    IF headers <> '{}' THEN
        IF jsonb_typeof(headers) <> 'object' THEN
            RETURN 'headers must be a JSON object: write {"name": "value"}';
        END IF;
        FOR header IN
            SELECT h.name, coalesce(h.value #>> '{}', 'null') AS value
            FROM jsonb_each(headers) AS h (name, value)
            ORDER BY h.name COLLATE "C"
        LOOP
            IF header.name !~ '^[A-Za-z0-9_.-]+$' OR length(header.name) > 256
                OR header.name ~* '^(aws|amazon)\.' OR header.name ~ '^\.|\.$|\.\.'
                OR header.name IN ('outbox-id', 'event-type', 'aggregate-type') THEN
                RETURN format('header name "%s" is invalid in SQS, or reserved by the outbox',
                              left(header.name, 64));
            END IF;
            IF header.value = '' THEN
                RETURN format('attribute "%s" is empty: SQS requires at least 1 character', header.name);
            END IF;
            IF header.value ~ no_character THEN
                RETURN format('attribute "%s" contains a character that SQS does not allow', header.name);
            END IF;
        END LOOP;
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_is_behind_move(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_is_behind_move(message outbox_incoming)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    -- A move makes ids rise across shards, also across further moves that the sender cannot know.
    RETURN EXISTS (
        SELECT FROM unnest(outbox_receive_sources(message.aggregate_id)) AS s (source)
        LEFT JOIN LATERAL (
            SELECT r.outbox_id,
                   (SELECT t.written_at FROM outbox_received_traits AS t
                    WHERE t.message_id = r.message_id) AS written_at
            FROM outbox_received AS r
            WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source AND r.outbox_id > 0
            ORDER BY r.outbox_id DESC LIMIT 1) AS last ON true
        WHERE s.source <> message.source
          AND (CASE WHEN s.source = message.headers ->> 'outbox:moved-to'
                    -- The id fails after `--allow lower-ids`, the time if the clocks differ.
                    THEN last.outbox_id > message.outbox_id OR last.written_at > message.written_at
                    -- An outbox that takes no part in the move has unrelated ids.
                    ELSE last.outbox_id > message.outbox_id
                         AND coalesce(last.written_at >= message.written_at, true)
               END
               OR message.outbox_id < (SELECT e.outbox_id FROM outbox_received_expired AS e
                                 WHERE e.aggregate_id = message.aggregate_id AND e.source = s.source)));
END
$function$;

--- function outbox_is_other_server(regclass, regclass)
CREATE OR REPLACE FUNCTION outbox_is_other_server(server regclass, messages regclass)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN pg_sequence_last_value(server) IS DISTINCT FROM
        (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + messages::oid::bigint + hashtext(pg_relation_filepath(server) COLLATE "C");
END
$function$;

--- function outbox_is_untried(bigint)
CREATE OR REPLACE FUNCTION outbox_is_untried(message_id bigint)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    message record;
BEGIN
    SELECT o.status, o.lease_version, o.first_tried_at INTO message FROM outbox AS o WHERE o.id = message_id;
    IF (message.status IN ('pending', 'dead') AND message.first_tried_at IS NULL) IS NOT TRUE THEN
        RETURN false;
    END IF;

    RETURN NOT EXISTS (
        SELECT FROM outbox_applied AS a WHERE a.message_id = outbox_is_untried.message_id
        UNION ALL
        SELECT FROM outbox_reordered AS r WHERE r.message_id = outbox_is_untried.message_id AND message.lease_version > 0);
END
$function$;

--- function outbox_keep_identity()
CREATE OR REPLACE FUNCTION outbox_keep_identity()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF TG_OP = 'INSERT' AND NOT NEW.headers ?& '{outbox:source,outbox:id}' THEN
        RAISE EXCEPTION 'schema % is an inbox, which only outbox_receive fills: write new messages '
            'to an outbox', TG_TABLE_SCHEMA USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF TG_OP = 'UPDATE' AND NEW.headers ->> 'outbox:body' IS DISTINCT FROM 'erased' THEN
        NEW.headers := NEW.headers || jsonb_strip_nulls(jsonb_build_object(
            'outbox:source', OLD.headers -> 'outbox:source',
            'outbox:id', OLD.headers -> 'outbox:id',
            'outbox:time', OLD.headers -> 'outbox:time'));
    END IF;
    RETURN NEW;
END
$function$;

--- function outbox_keep_schedule()
CREATE OR REPLACE FUNCTION outbox_keep_schedule()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
BEGIN
    -- The default is no schedule, even if created_at is given and earlier.
    NEW.scheduled_at := nullif(NEW.available_at, now());
    RETURN NEW;
END
$function$;

--- function outbox_knows_order(text, bigint[])
CREATE OR REPLACE FUNCTION outbox_knows_order(aggregate text, late bigint[])
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN 'outbox:unknown' <> ALL (outbox_receive_sources(aggregate))
        AND NOT EXISTS (SELECT FROM outbox AS o WHERE o.id = ANY (late) AND o.headers ? 'outbox:moved-to');
END
$function$;

--- function outbox_lacking(text, text[], text[], bigint[])
CREATE OR REPLACE FUNCTION outbox_lacking(server_key text, sources text[], aggregate_ids text[], ids bigint[])
 RETURNS bigint[]
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    own_sources CONSTANT text[] := sources || 'outbox:unknown'::text;
BEGIN
    IF server_key <> outbox_inbox_key() THEN
        RETURN NULL;
    END IF;
    RETURN ARRAY(
        SELECT m.id
        FROM unnest(aggregate_ids, ids) AS m (aggregate_id, id)
        -- OFFSET keeps the planner from reading the whole aggregate instead.
        WHERE NOT EXISTS (SELECT FROM (SELECT r.aggregate_id, r.source FROM outbox_received AS r
                                       WHERE r.producer_id = m.id::text OFFSET 0) AS known
                          WHERE known.aggregate_id = m.aggregate_id AND known.source = ANY (own_sources))
          AND (m.id <= (SELECT max(e.outbox_id) FROM outbox_received_expired AS e
                        WHERE e.aggregate_id = m.aggregate_id AND e.source = ANY (sources))) IS NOT TRUE);
END
$function$;

--- function outbox_lacks_predecessor(outbox_incoming)
CREATE OR REPLACE FUNCTION outbox_lacks_predecessor(message outbox_incoming)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    sources CONSTANT text[] := ARRAY[message.source, 'outbox:unknown'];
    link CONSTANT text[] := string_to_array(message.link, ' ');
    -- The two shared a request, so the producer relies on this wait, whatever the inbox's setting.
    is_from_run CONSTANT boolean := link[3] = 'run';
    previous_id CONSTANT bigint := link[5];
    previous_type CONSTANT text := outbox_percent_decode(link[8]);
    unversioned CONSTANT text := regexp_replace(previous_type COLLATE "C", '([.]v[0-9]+)+$', '');
    sent record;
BEGIN
    -- The inbox has it, had it before its retention, discarded it, or knows that it is missing.
    PERFORM FROM outbox_received AS r
    WHERE r.aggregate_id = message.aggregate_id AND r.source = ANY (sources) AND r.outbox_id = previous_id
    UNION ALL
    SELECT FROM outbox_received_expired AS e
    WHERE e.aggregate_id = message.aggregate_id AND e.source = ANY (sources) AND e.outbox_id >= previous_id
    UNION ALL
    SELECT FROM outbox_absent AS a
    WHERE a.aggregate_id = message.aggregate_id AND a.source = ANY (sources) AND a.outbox_id = previous_id;
    IF FOUND OR NOT is_from_run AND EXISTS (SELECT FROM outbox_identity AS i WHERE NOT i.waits_for_predecessors) THEN
        RETURN false;
    END IF;

    -- A duplicate's turn has passed. Only what this transaction has recorded is new.
    PERFORM FROM outbox_received AS r
    WHERE (r.aggregate_id, r.source, r.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
      AND r.received_at = now()
    UNION ALL
    SELECT FROM outbox_absent AS a
    WHERE (a.aggregate_id, a.source, a.outbox_id) = (message.aggregate_id, message.source, message.outbox_id)
      AND a.state = 'discarded' AND a.noted_at = now();
    IF NOT FOUND THEN
        RETURN false;
    ELSIF is_from_run THEN
        RETURN true;
    END IF;

    -- The record of a discard expires without a trace, after 30 days at the earliest.
    sent := outbox_predecessor_sent(link);
    IF sent.tried_at < now() - interval '30 days'
        AND EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type IN (unversioned, '*'))
    THEN
        RETURN false;
    END IF;

    -- A subscription may filter out the types that the inbox does not take, or does not expect.
    IF link[3] = 'topic' THEN
        IF EXISTS (SELECT FROM outbox_subscription)
            AND NOT EXISTS (SELECT FROM outbox_subscription AS s WHERE s.event_type = unversioned)
        THEN
            RETURN false;
        END IF;
        RETURN coalesce(
            outbox_expected_since(message, sent.queue, outbox_percent_decode(link[7]), previous_type) <= sent.tried_at,
            false);
    END IF;

    -- A former queue that the inbox has never read was another consumer's. What was sent before its first read
    -- went to an earlier consumer or was lost, and only an operator knows which. An operator cannot say that
    -- of a queue without a name, as from a caller of outbox_receive that passes no eventSourceARN.
    RETURN EXISTS (
        SELECT FROM outbox_reading AS r
        WHERE r.queue = sent.queue AND r.stream = ''
          AND (r.since <= sent.tried_at
               OR EXISTS (SELECT FROM outbox_identity AS i
                          WHERE i.awaits_unread AND sent.queue <> ALL (i.taken_over_queues || ''::text))));
END
$function$;

--- function outbox_last_tried(text, text, bigint)
CREATE OR REPLACE FUNCTION outbox_last_tried(aggregate text, sender text, above_id bigint)
 RETURNS bigint
 LANGUAGE plpgsql
AS $function$
BEGIN
    RETURN greatest(
        above_id,
        (SELECT e.outbox_id FROM outbox_received_expired AS e WHERE (e.aggregate_id, e.source) = (aggregate, sender)),
        (SELECT r.outbox_id
         FROM (SELECT r.message_id, r.outbox_id FROM outbox_received AS r
               WHERE r.aggregate_id = aggregate AND r.source = sender AND r.outbox_id > above_id
               ORDER BY r.outbox_id DESC OFFSET 0) AS r
         WHERE NOT outbox_is_untried(r.message_id)
           AND (SELECT c.original_id FROM outbox_received_cause AS c WHERE c.message_id = r.message_id) IS NULL
         LIMIT 1));
END
$function$;

--- function outbox_lease_schedule(text, text, bigint, interval)
CREATE OR REPLACE FUNCTION outbox_lease_schedule(schedule text, consumer_source text, held_version bigint, duration interval)
 RETURNS TABLE(new_version bigint, stored_progress jsonb)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    own_key CONSTANT text := outbox_schedule_key(schedule);
    taken_version bigint;
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_schedule AS s WHERE s.key = own_key) THEN
        DELETE FROM outbox_schedule AS s WHERE s.lease_until < now() - interval '7 days';
        INSERT INTO outbox_schedule (key, inbox_source)
        SELECT own_key, left(consumer_source, 300)
        WHERE (SELECT count(*) FROM outbox_schedule AS s
               WHERE split_part(s.key, ':', 1) = split_part(own_key, ':', 1)) < 100
        ON CONFLICT (key) DO NOTHING;
    END IF;

    UPDATE outbox_schedule AS s
    SET lease_version = s.lease_version + 1, lease_until = now() + least(duration, interval '10 minutes')
    WHERE s.key = own_key AND duration IS NOT NULL
      AND (s.lease_until <= now() OR s.lease_version = held_version)
    RETURNING s.lease_version INTO taken_version;

    RETURN QUERY SELECT taken_version, s.progress FROM outbox_schedule AS s WHERE s.key = own_key;
END
$function$;

--- function outbox_leave_out(text, text, text[], bigint[], text[])
CREATE OR REPLACE FUNCTION outbox_leave_out(server_key text, sender text, aggregate_ids text[], outbox_ids bigint[], discarded_types text[])
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    awaited bigint;
    noted_ids bigint[];
BEGIN
    IF server_key IS DISTINCT FROM outbox_inbox_key() THEN
        RETURN NULL;
    END IF;

    -- This also locks the aggregates, so none of these messages can arrive or become awaited from here on.
    awaited := outbox_exclude(sender, aggregate_ids, outbox_ids);

    WITH noted AS (
        INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
        SELECT m.aggregate_id, sender, m.outbox_id, CASE WHEN m.event_type IS NULL THEN 'excluded' ELSE 'discarded' END
        FROM unnest(aggregate_ids, outbox_ids, discarded_types) AS m (aggregate_id, outbox_id, event_type)
        WHERE NOT EXISTS (SELECT FROM outbox_received AS r
                          WHERE (r.aggregate_id, r.source, r.outbox_id) = (m.aggregate_id, sender, m.outbox_id))
        ON CONFLICT DO NOTHING
        RETURNING outbox_id)
    SELECT ARRAY(TABLE noted) INTO noted_ids;

    PERFORM outbox_store_discards(ARRAY(
        SELECT m.event_type FROM unnest(outbox_ids, discarded_types) AS m (outbox_id, event_type)
        WHERE m.outbox_id = ANY (noted_ids) AND m.event_type IS NOT NULL));
    RETURN awaited + cardinality(noted_ids);
END
$function$;

--- function outbox_leave_route(integer, text)
CREATE OR REPLACE FUNCTION outbox_leave_route(consumer integer, type_name text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    -- The lock keeps outbox_end_catch_up from clearing the mark meanwhile.
    PERFORM FROM outbox_direct_consumer AS c WHERE c.id = consumer FOR UPDATE;
    UPDATE outbox_direct_route AS r SET is_routed = false, unlisted_since = coalesce(r.unlisted_since, now())
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, type_name);
    UPDATE outbox_direct_consumer AS c SET behind_since = coalesce(c.behind_since, now()) WHERE c.id = consumer;
END
$function$;

--- function outbox_list_debts(integer, integer)
CREATE OR REPLACE FUNCTION outbox_list_debts(consumer integer, max_rows integer)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    route outbox_direct_route;
    behind timestamptz;
    listed record;
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO route FROM outbox_direct_route AS r
    WHERE r.consumer_id = consumer AND r.is_routed AND r.unlisted_since IS NOT NULL
    LIMIT 1;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT c.behind_since INTO behind FROM outbox_direct_consumer AS c WHERE c.id = consumer;

    WITH page AS MATERIALIZED (
        SELECT o.id, o.aggregate_type, o.done_at, o.skip_reason
        FROM outbox AS o
        WHERE o.status = 'done' AND (o.done_at, o.id) > (route.unlisted_since, route.unlisted_after)
        ORDER BY o.done_at, o.id
        LIMIT max_rows
    ), missed AS (
        SELECT array_agg(m.id) AS ids
        FROM (TABLE page
              UNION ALL
              SELECT o.id, o.aggregate_type, NULL, NULL FROM outbox AS o WHERE o.status = 'processing') AS m
        WHERE m.skip_reason IS NULL AND outbox_route_owes(route, m.id, m.aggregate_type)
    )
    SELECT missed.ids, last.done_at AS last_done_at, last.id AS last_id INTO listed
    FROM missed
    LEFT JOIN (SELECT p.done_at, p.id FROM page AS p ORDER BY p.done_at, p.id OFFSET max_rows - 1) AS last ON true;
    PERFORM outbox_add_debts(consumer, behind, listed.ids);

    -- A short page has no such last row, and ends the listing.
    UPDATE outbox_direct_route AS r
    SET unlisted_since = listed.last_done_at, unlisted_after = coalesce(listed.last_id, 0)
    WHERE (r.consumer_id, r.aggregate_type) = (consumer, route.aggregate_type);
END
$function$;

--- function outbox_location()
CREATE OR REPLACE FUNCTION outbox_location()
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    cluster_id bigint;
BEGIN
    IF has_function_privilege('pg_control_system()', 'EXECUTE') THEN
        cluster_id := (SELECT c.system_identifier FROM pg_control_system() AS c);
    END IF;
    RETURN left(md5(concat_ws('/',
        cluster_id,
        (SELECT d.oid FROM pg_database AS d WHERE d.datname = current_database()),
        'outbox'::regclass::oid)), 12);
END
$function$;

--- function outbox_lock_aggregates(text[])
CREATE OR REPLACE FUNCTION outbox_lock_aggregates(aggregates text[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    arrival outbox_incoming;
    arrivals outbox_incoming[] := '{}';
    aggregate text;
BEGIN
    FOREACH aggregate IN ARRAY aggregates LOOP
        arrival.aggregate_id := aggregate;
        arrivals := array_append(arrivals, arrival);
    END LOOP;
    PERFORM outbox_store_lock(arrivals, false, false);
END
$function$;

--- function outbox_lock_call(bigint, bigint, boolean)
CREATE OR REPLACE FUNCTION outbox_lock_call(wanted bigint, version bigint, was_tried boolean)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    message record;
BEGIN
    SELECT o.status, o.lease_version INTO message FROM outbox AS o WHERE o.id = wanted FOR KEY SHARE;
    IF (message.status, message.lease_version) IS DISTINCT FROM ('processing', version) THEN
        RETURN false;
    END IF;

    PERFORM set_config('synchronous_commit', 'off', true);
    PERFORM FROM outbox_call AS c WHERE c.message_id = wanted AND c.lease_version = version FOR UPDATE;
    IF NOT FOUND THEN
        PERFORM outbox_note_tries(wanted, was_tried);
    END IF;
    RETURN true;
END
$function$;

--- function outbox_lock_consumer(integer, text, timestamp with time zone, timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_lock_consumer(consumer integer, known_key text, suspected timestamp with time zone, read_on timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    PERFORM FROM outbox_direct_consumer AS c
    WHERE c.id = consumer AND read_on = pg_postmaster_start_time()
      AND (coalesce(c.next_key, c.server_key), c.suspected_at) IS NOT DISTINCT FROM (known_key, suspected)
    FOR NO KEY UPDATE;
    RETURN FOUND;
END
$function$;

--- function outbox_may_precede(outbox_incoming, bigint, bigint, timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_may_precede(message outbox_incoming, later_id bigint, later_row bigint, written_by timestamp with time zone)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    own_last bigint;
BEGIN
    IF message.written_at > written_by THEN
        RETURN false;
    ELSIF message.written_at IS NULL THEN
        -- Without a time, nothing else would end the gates of an outbox whose ids are lower. So an
        -- operator who admits one of them decides for the rest.
        SELECT r.message_id INTO own_last FROM outbox_received AS r
        WHERE r.aggregate_id = message.aggregate_id AND r.source = message.source AND r.outbox_id > 0
        ORDER BY r.outbox_id DESC LIMIT 1;
        IF own_last > later_row AND NOT EXISTS (
            SELECT FROM outbox AS o
            WHERE o.id = own_last AND (o.status = 'dead' OR o.skip_reason IS NOT NULL))
        THEN
            RETURN false;
        END IF;
    END IF;
    -- It is attributed to the source that has the nearest id.
    RETURN NOT EXISTS (
        SELECT FROM unnest(outbox_receive_sources(message.aggregate_id)) AS s (source)
        CROSS JOIN LATERAL (
            (SELECT FROM outbox_received AS r
             WHERE r.aggregate_id = message.aggregate_id AND r.source = s.source
               AND r.outbox_id > message.outbox_id AND r.outbox_id < 2 * later_id - message.outbox_id
             LIMIT 1)
            UNION ALL
            SELECT FROM outbox_received_expired AS e
            WHERE e.aggregate_id = message.aggregate_id AND e.source = s.source
              AND e.outbox_id > message.outbox_id
              AND e.outbox_id < 2 * later_id - message.outbox_id) AS nearer
        WHERE s.source NOT IN (message.source, 'outbox:unknown'));
END
$function$;

--- function outbox_move_refusal(record, text)
CREATE OR REPLACE FUNCTION outbox_move_refusal(message record, target text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    is_valid_key CONSTANT boolean := message.aggregate_id ~ '^[!-~]{1,128}$';
    other bigint;
BEGIN
    IF EXISTS (SELECT FROM outbox_hold AS h
               WHERE h.kind = 'aggregate' AND h.name = message.aggregate_id) THEN
        RETURN 'its aggregate is held, and the hold would not move with it: run `outbox unhold` first';
    END IF;
    SELECT o.id INTO other
    FROM outbox AS o
    WHERE (o.aggregate_id, o.id) > (message.aggregate_id, 0::bigint)
      AND (o.aggregate_id, o.id) <= (message.aggregate_id, 9223372036854775807)
      AND o.status IN ('pending', 'processing', 'dead')
      AND (o.id < message.id OR o.id > message.id AND (is_valid_key OR o.status = 'processing'))
    ORDER BY o.aggregate_id, o.id
    LIMIT 1;
    IF other < message.id THEN
        RETURN format('it could overtake message %s of its aggregate: resolve that one first', other);
    ELSIF other > message.id THEN
        RETURN format('message %s waits behind it and could overtake it: keep the aggregate id, '
                      'or skip it and enqueue a new message', other);
    END IF;
    -- Pending messages count too: a claim with an older snapshot may be about to take one.
    other := coalesce(
        (SELECT o.id FROM outbox AS o
         WHERE (o.aggregate_id, o.id) > (target, message.id)
           AND (o.aggregate_id, o.id) <= (target, 9223372036854775807)
           AND o.status IN ('pending', 'processing', 'dead')
         ORDER BY o.aggregate_id, o.id LIMIT 1),
        (SELECT o.id FROM outbox AS o
         WHERE (o.aggregate_id, o.id) > (target, message.id)
           AND (o.aggregate_id, o.id) <= (target, 9223372036854775807)
           AND o.status LIKE 'done' AND (o.skip_reason IS NULL OR o.first_tried_at IS NOT NULL)
         ORDER BY o.aggregate_id, o.id LIMIT 1));
    RETURN 'the new aggregate already has the later message ' || other || ', so consumers could '
        'see this one as late: choose another aggregate id, or skip it and enqueue a new message';
END
$function$;

--- function outbox_new_message_insert()
CREATE OR REPLACE FUNCTION outbox_new_message_insert()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NEW.id IS NOT NULL THEN
        RAISE EXCEPTION 'id is given: leave it to the outbox, which gives ids in the order of the messages' USING ERRCODE = 'check_violation';
    END IF;
    NEW.headers := coalesce(NEW.headers, '{}');
    NEW.available_at := coalesce(NEW.available_at, now());
    NEW.ordered := coalesce(NEW.ordered, true);
    NEW.created_at := now();
    NEW.id := outbox_enqueue(NEW.aggregate_type, NEW.aggregate_id, NEW.event_type, NEW.payload, NEW.headers, NEW.available_at, NEW.ordered);
    RETURN NEW;
END
$function$;

--- function outbox_note_answer(integer, text, timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_note_answer(consumer integer, answered_on text, asked_at timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    UPDATE outbox_direct_consumer AS c SET answered_at = greatest(c.answered_at, asked_at)
    WHERE c.id = consumer AND c.server_key = answered_on;
END
$function$;

--- function outbox_note_skip()
CREATE OR REPLACE FUNCTION outbox_note_skip()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NEW.name ~ '^[0-9]{1,18}$' AND EXISTS (SELECT FROM outbox_queue_reader AS r WHERE r.waits_since IS NOT NULL) THEN
        INSERT INTO outbox_skip_notice (message_id)
        SELECT o.id FROM outbox AS o WHERE o.id = NEW.name::bigint AND o.ordered AND o.first_tried_at IS NOT NULL
        ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_note_tries(bigint, boolean)
CREATE OR REPLACE FUNCTION outbox_note_tries(wanted bigint, was_tried boolean)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    INSERT INTO outbox_call AS c (message_id, called_at, noted_at, noted_tries, lease_version)
    SELECT o.id, outbox_called_at(o.id, was_tried),
           -- A first try is noted only when it has ended, but began with its claim.
           CASE WHEN was_tried THEN clock_timestamp() ELSE coalesce(o.first_tried_at, clock_timestamp()) END,
           outbox_failed_tries(o.id), o.lease_version
    FROM outbox AS o WHERE o.id = wanted
    ON CONFLICT (message_id) DO UPDATE
    SET called_at = excluded.called_at, noted_at = excluded.noted_at, noted_tries = excluded.noted_tries,
        lease_version = excluded.lease_version;
END
$function$;

--- function outbox_note_watermark(integer, text, timestamp with time zone)
CREATE OR REPLACE FUNCTION outbox_note_watermark(consumer integer, written_on text, complete_until timestamp with time zone)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    UPDATE outbox_direct_consumer AS c SET watermark = greatest(c.watermark, complete_until)
    WHERE c.id = consumer AND c.server_key = written_on;
END
$function$;

--- function outbox_oldest_program()
CREATE OR REPLACE FUNCTION outbox_oldest_program()
 RETURNS integer
 LANGUAGE sql
 IMMUTABLE
AS $function$SELECT 52$function$;

--- function outbox_other_server()
CREATE OR REPLACE FUNCTION outbox_other_server()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    -- The trigger's condition runs as the producer. On PostgreSQL 18 it is always true for a role
    -- that may not read the sequence.
    IF pg_sequence_last_value('outbox_server') IS DISTINCT FROM outbox_server_key() THEN
        PERFORM outbox_advance_ids(false);
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_owe(text[], text[], text[], bigint[], text)
CREATE OR REPLACE FUNCTION outbox_owe(inboxes text[], troubles text[], aggregate_ids text[], message_ids bigint[], source_name text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    missed record;
    consumer integer;
BEGIN
    -- The caller's lane continues after the commit, and no crash may take the debts back (P12).
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    FOR missed IN SELECT * FROM unnest(inboxes, troubles) AS m (inbox, trouble) ORDER BY m.inbox COLLATE "C" LOOP
        consumer := outbox_fall_behind(missed.inbox);
        UPDATE outbox_direct_consumer AS c SET trouble = missed.trouble
        WHERE c.id = consumer AND c.trouble IS NULL AND missed.trouble IS NOT NULL;
        INSERT INTO outbox_debt (consumer_id, aggregate_id, message_id, source)
        SELECT consumer, m.aggregate_id, m.id, source_name
        FROM unnest(aggregate_ids, message_ids) AS m (aggregate_id, id)
        ORDER BY m.aggregate_id COLLATE "C", m.id
        ON CONFLICT DO NOTHING;
    END LOOP;
END
$function$;

--- function outbox_owe_lost(integer, text, timestamp with time zone, timestamp with time zone, bigint[])
CREATE OR REPLACE FUNCTION outbox_owe_lost(consumer integer, known_key text, suspected timestamp with time zone, read_on timestamp with time zone, lost_ids bigint[])
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    stored_once CONSTANT text[] := outbox_required_types();
BEGIN
    IF suspected IS NULL OR NOT outbox_lock_consumer(consumer, known_key, suspected, read_on) THEN
        RETURN false;
    END IF;
    PERFORM outbox_add_debts(consumer, suspected, lost_ids || ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE o.status = 'processing' AND o.aggregate_type <> ALL (stored_once)
          AND EXISTS (SELECT FROM outbox_direct_route AS r
                      WHERE r.consumer_id = consumer AND r.aggregate_type IN ('', o.aggregate_type))));
    -- This time marks a debt as a loss, also if its message has become done since the suspension.
    UPDATE outbox_debt AS d SET owed_at = suspected
    FROM outbox AS m
    WHERE m.id = ANY (lost_ids) AND m.done_at > suspected
      AND (d.consumer_id, d.aggregate_id, d.message_id) = (consumer, m.aggregate_id, m.id);
    RETURN true;
END
$function$;

--- function outbox_owed(bigint[])
CREATE OR REPLACE FUNCTION outbox_owed(ids bigint[])
 RETURNS TABLE(message_id bigint, inbox text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN QUERY
    SELECT m.id, c.inbox COLLATE "default"
    FROM outbox_direct_consumer AS c
    CROSS JOIN unnest(ids) AS wanted (id)
    CROSS JOIN LATERAL (SELECT o.id, o.aggregate_id, o.aggregate_type, o.done_at, o.skip_reason
                        FROM outbox AS o WHERE o.id = wanted.id LIMIT 1) AS m
    WHERE c.behind_since IS NOT NULL AND m.done_at IS NOT NULL AND m.skip_reason IS NULL
      AND EXISTS (
          SELECT FROM outbox_debt AS d
          WHERE (d.consumer_id, d.aggregate_id, d.message_id) = (c.id, m.aggregate_id, m.id)
          UNION ALL
          SELECT FROM outbox_direct_route AS r
          WHERE r.consumer_id = c.id AND (m.done_at, m.id) > (r.unlisted_since, r.unlisted_after)
            AND outbox_route_owes(r, m.id, m.aggregate_type)
            AND NOT EXISTS (
                SELECT FROM outbox_direct_route AS own
                WHERE r.aggregate_type = '' AND NOT r.is_routed AND NOT r.is_declared
                  AND (own.consumer_id, own.aggregate_type) = (r.consumer_id, m.aggregate_type)
                  AND own.is_routed AND m.done_at >= own.since));
END
$function$;

--- function outbox_own_identity(bigint, text)
CREATE OR REPLACE FUNCTION outbox_own_identity(id bigint, cause_header text)
 RETURNS jsonb
 LANGUAGE sql
 STABLE
AS $function$
    SELECT CASE WHEN split_part(cause_header, ';', 5) = id::text
                THEN jsonb_build_array(split_part(cause_header, ';', 2), split_part(cause_header, ';', 3)) END
$function$;

--- function outbox_parse(text, text, text, text, text, text[], boolean, boolean)
CREATE OR REPLACE FUNCTION outbox_parse(aggregate_type text, aggregate_id text, event_type text, raw_payload text, raw_headers text, without_headers text[], ordered boolean, is_text boolean, OUT payload jsonb, OUT headers jsonb, OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    part text := 'headers';
BEGIN
    BEGIN
        headers := coalesce(nullif(nullif(raw_headers, '')::jsonb, 'null'), '{}');
        IF jsonb_typeof(headers) = 'object' THEN
            headers := headers - without_headers;
        END IF;
        part := 'payload';
        IF headers ? 'outbox:body' THEN
            problem := 'header name "outbox:body" is reserved by the outbox';
        ELSIF coalesce(raw_payload, '') = '' THEN
            problem := 'payload is empty: provide a value';
        ELSIF octet_length(raw_payload) > 16777216 THEN
            problem := 'payload is over 16 MiB: the SQS maximum is 1 MiB';
        ELSIF is_text THEN
            payload := to_jsonb(raw_payload);
            headers := headers || '{"outbox:body": "text"}';
        ELSE
            payload := raw_payload::jsonb;
        END IF;
        problem := coalesce(problem, outbox_invalid_part(
            coalesce(aggregate_type, ''), coalesce(aggregate_id, ''), coalesce(event_type, ''),
            payload, headers, ordered));
    -- The server's own message can quote the input.
    EXCEPTION WHEN data_exception OR program_limit_exceeded OR feature_not_supported THEN
        problem := part || ' cannot be stored as JSON: ' || CASE
            WHEN SQLSTATE = '54001' THEN 'nested too deeply'
            WHEN SQLSTATE LIKE '54%' THEN 'too large'
            WHEN SQLSTATE = '22003' THEN 'a number is out of range'
            WHEN SQLSTATE = '22P02' THEN 'invalid syntax, or an unpaired UTF-16 surrogate'
            ELSE 'an escape such as \u0000 is not supported' END;
    END;
    problem := problem || '; correct it with `outbox replace` and ' || CASE
        WHEN problem ~ '^aggregate_id' THEN '--set-aggregate-id'
        WHEN problem ~ '^(attribute ")?aggregate.type[" ]' THEN '--set-aggregate-type'
        WHEN problem ~ '^(attribute ")?event.type[" ]' THEN '--set-event-type'
        WHEN problem ~ '^payload cannot' THEN '--payload-file, or --text to send it unchanged'
        WHEN problem ~ '^payload' THEN '--payload-file'
        WHEN problem ~ '^headers' THEN '--headers-file'
        ELSE '--remove-header or --headers-file' END;
END
$function$;

--- function outbox_pause(text, text[])
CREATE OR REPLACE FUNCTION outbox_pause(own_source text DEFAULT NULL::text, addresses text[] DEFAULT '{}'::text[])
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    stored outbox_identity;
    inherited text;
BEGIN
    SELECT * INTO stored FROM outbox_identity;
    IF stored.location <> outbox_location() THEN
        -- A database that was never used, such as a test's copy of a template, can harm nobody.
        IF stored.move_expected_until > now()
            OR NOT (EXISTS (SELECT FROM outbox_queue) OR EXISTS (SELECT FROM outbox_received)
                    OR EXISTS (SELECT FROM outbox_received_expired) OR EXISTS (SELECT FROM outbox_purge_bound)
                    OR EXISTS (SELECT FROM outbox AS o WHERE o.lease_version > 0))
        THEN
            RETURN NULL;
        END IF;
        RETURN 'this database was restored, upgraded or copied, so it neither sends nor receives. If it is the '
            'original, run `outbox restore` if it has lost commits, and otherwise `outbox source --keep --reason '
            'TEXT`. If it is a copy, run `outbox source --renew --reason TEXT`';
    END IF;

    IF own_source = stored.original_source THEN
        RETURN 'this database is a copy, but this process has the source of its original: restart it, without '
            '--source or the key `source`';
    END IF;

    SELECT min(q.address) INTO inherited FROM outbox_queue AS q WHERE q.is_inherited AND q.address = ANY (addresses);
    RETURN 'this database is a copy, and ' || inherited || ' belongs to its original: give the copy its own. If '
        'both are meant to use it, as shards are, run `outbox source --keep --share-queues --reason TEXT`';
END
$function$;

--- function outbox_percent_decode(text)
CREATE OR REPLACE FUNCTION outbox_percent_decode(encoded text)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    IF strpos(encoded, '%') = 0 THEN
        RETURN encoded;
    END IF;
    BEGIN
        RETURN (SELECT convert_from(string_agg(
                    CASE WHEN length(p.part[1]) = 3 THEN decode(substr(p.part[1], 2), 'hex')
                         ELSE convert_to(p.part[1], 'UTF8') END, '' ORDER BY p.place), 'UTF8')
                FROM regexp_matches(encoded, '%[0-9A-Fa-f]{2}|.', 'g') WITH ORDINALITY AS p (part, place));
    EXCEPTION WHEN data_exception THEN
        RETURN encoded;
    END;
END
$function$;

--- function outbox_percent_encode(text, text)
CREATE OR REPLACE FUNCTION outbox_percent_encode(plain text, also text)
 RETURNS text
 LANGUAGE sql
 STABLE
AS $function$
    SELECT string_agg(
        CASE WHEN c.letter COLLATE "C" ~ '[!-~]' AND strpos('"%' || also, c.letter) = 0 THEN c.letter
             ELSE upper(regexp_replace(encode(convert_to(c.letter, 'UTF8'), 'hex'), '..', '%\&', 'g'))
        END, '' ORDER BY c.place)
    FROM string_to_table(plain, NULL) WITH ORDINALITY AS c (letter, place)
$function$;

--- function outbox_place(text, integer)
CREATE OR REPLACE FUNCTION outbox_place(aggregate text, max_messages integer DEFAULT 200)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    unfinished bigint[];
    last_tried_row bigint;
    admitted bigint[];
    moved bigint[];
    moved_id bigint;
    new_id bigint;
    gate_id bigint;
BEGIN
    SELECT w.message_id INTO gate_id FROM outbox_wait AS w WHERE w.aggregate_id = aggregate;
    IF NOT FOUND OR EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = aggregate AND a.state = 'awaited') THEN
        RETURN;
    END IF;

    -- A claim skips these rows, and later finds none under the id that it saw.
    unfinished := ARRAY(
        SELECT o.id FROM outbox AS o
        WHERE (o.aggregate_id, o.id) >= (aggregate, gate_id)
          AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id LIMIT max_messages + 1 FOR UPDATE);
    IF cardinality(unfinished) > max_messages THEN
        RETURN;
    END IF;
    SELECT coalesce(max(u.id), gate_id - 1) INTO last_tried_row
    FROM unnest(unfinished) AS u (id) WHERE NOT outbox_is_untried(u.id);

    WITH plan AS MATERIALIZED (
        SELECT * FROM outbox_reorder_plan(aggregate, last_tried_row)
    ), tried AS MATERIALIZED (
        SELECT p.source, outbox_last_tried(aggregate, p.source, min(p.outbox_id)) AS outbox_id
        FROM plan AS p WHERE p.is_admitted GROUP BY p.source
    )
    SELECT coalesce(array_agg(p.id) FILTER (WHERE p.is_admitted AND p.outbox_id >= t.outbox_id), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.must_move), '{}')
    INTO admitted, moved FROM plan AS p LEFT JOIN tried AS t ON t.source = p.source;
    IF NOT outbox_knows_order(aggregate, admitted) THEN
        admitted := '{}';
    END IF;

    DELETE FROM outbox_wait AS w WHERE w.aggregate_id = aggregate RETURNING w.message_id INTO STRICT gate_id;
    UPDATE outbox AS o
    SET status = 'pending', available_at = now(), died_at = NULL, last_error = NULL, error_code = NULL
    WHERE o.id = ANY (admitted || gate_id) AND (o.id = ANY (admitted) OR o.error_code = 'MissingPredecessor');

    FOREACH moved_id IN ARRAY moved LOOP
        new_id := outbox_reorder_move(moved_id);
    END LOOP;

    -- The first of these messages may have been parked behind a message that now follows it.
    UPDATE outbox AS o SET parked = false, available_at = now()
    WHERE o.parked AND o.id = (
        SELECT h.id FROM outbox AS h
        WHERE (h.aggregate_id, h.id) >= (aggregate, gate_id)
          AND (h.aggregate_id, h.id) <= (aggregate, 9223372036854775807)
          AND h.status IN ('pending', 'processing', 'dead')
        ORDER BY h.aggregate_id, h.id LIMIT 1);
END
$function$;

--- function outbox_place_next()
CREATE OR REPLACE FUNCTION outbox_place_next()
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '5s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    aggregate text;
BEGIN
    SELECT w.aggregate_id INTO aggregate FROM outbox_wait AS w
    WHERE NOT EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = w.aggregate_id AND a.state = 'awaited')
    LIMIT 1;
    IF NOT FOUND OR NOT pg_try_advisory_xact_lock(hashtext('outbox place'), 'outbox'::regclass::oid::integer) THEN
        RETURN false;
    END IF;

    PERFORM outbox_lock_aggregates(ARRAY[aggregate]);
    PERFORM outbox_place(aggregate, max_messages => NULL);
    RETURN true;
END
$function$;

--- function outbox_predecessor_sent(text[])
CREATE OR REPLACE FUNCTION outbox_predecessor_sent(link text[], OUT queue text, OUT tried_at timestamp with time zone)
 RETURNS record
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    has_moved CONSTANT boolean := link[3] <> 'topic' AND link[6] = '0' AND link[10] ~ '^[0-9]{1,17}$';
BEGIN
    queue := CASE WHEN has_moved THEN link[9] ELSE link[1] END;
    tried_at := to_timestamp(CASE WHEN has_moved THEN link[10] ELSE link[6] END::bigint / 1000000.0);
END
$function$;

--- function outbox_protect_gate()
CREATE OR REPLACE FUNCTION outbox_protect_gate()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    -- Only a message that was never claimed still has the kinds of its arrival.
    stored_kinds CONSTANT text := CASE WHEN OLD.lease_version = 0 THEN OLD.error_code END;
    effect CONSTANT text := (SELECT e.effect FROM outbox_effects(ARRAY[OLD.id]) AS e);
    kind CONSTANT text := coalesce(
        (SELECT 'MissingPredecessor' FROM outbox_wait AS w
         WHERE w.aggregate_id = OLD.aggregate_id AND w.message_id = OLD.id),
        (SELECT 'KeyExpired' FROM outbox_call AS c WHERE c.message_id = OLD.id AND c.is_key_expired),
        substring(stored_kinds FROM 'MissingPredecessor|ChangedReplay|ConflictingId|PossibleDuplicate|LateArrival'),
        CASE WHEN effect = 'refused' THEN 'RefusedButRecorded'
             WHEN effect = 'unapplied' THEN 'NotApplied'
             WHEN OLD.error_code = 'TransactionEnded' THEN 'TransactionEnded' END);
BEGIN
    IF kind IS NOT NULL THEN
        RAISE EXCEPTION 'message % is a % gate, which only the operator role can resolve', OLD.id, kind
            USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_protect_group()
CREATE OR REPLACE FUNCTION outbox_protect_group()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF pg_catalog.current_setting('outbox.group', true) IS DISTINCT FROM 'complete' THEN
        RAISE EXCEPTION 'a function must not commit a transaction that it shares with other events'
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_purge_records(interval, bigint)
CREATE OR REPLACE FUNCTION outbox_purge_records(retention interval, batch_size bigint)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    cutoff CONSTANT timestamptz := now() - greatest(retention, interval '30 days');
    received bigint;
    applied bigint;
    discarded bigint;
BEGIN
    WITH purged AS (
        DELETE FROM outbox_received
        WHERE message_id = ANY (ARRAY(
            SELECT r.message_id FROM outbox_received AS r
            WHERE r.received_at < cutoff
              AND (SELECT o.id FROM outbox AS o WHERE o.id = r.message_id) IS NULL
            ORDER BY r.received_at LIMIT batch_size FOR UPDATE SKIP LOCKED))
        RETURNING message_id, received_at, aggregate_id, source, outbox_id
    ), horizon AS (
        -- A producer's clock that is far ahead must not gate its later messages.
        INSERT INTO outbox_received_horizon AS h (source, written_at)
        SELECT p.source, max(least(
            (SELECT t.written_at FROM outbox_received_traits AS t WHERE t.message_id = p.message_id),
            p.received_at + interval '1 day'))
        FROM purged AS p WHERE p.outbox_id IS NULL AND starts_with(p.source, 'kafka:')
        GROUP BY 1 ORDER BY 1
        ON CONFLICT (source) DO UPDATE SET written_at = greatest(h.written_at, excluded.written_at)
    ), expired AS (
        INSERT INTO outbox_received_expired AS e (aggregate_id, source, outbox_id)
        SELECT p.aggregate_id, p.source, max(p.outbox_id) FROM purged AS p
        WHERE p.outbox_id IS NOT NULL GROUP BY 1, 2 ORDER BY 1, 2
        ON CONFLICT (aggregate_id, source)
        DO UPDATE SET outbox_id = greatest(e.outbox_id, excluded.outbox_id)
    )
    SELECT count(*) INTO received FROM purged;

    WITH purged AS (
        DELETE FROM outbox_applied
        WHERE message_id = ANY (ARRAY(
            SELECT a.message_id FROM outbox_applied AS a
            WHERE a.applied_at < cutoff
              AND (SELECT o.id FROM outbox AS o WHERE o.id = a.message_id) IS NULL
            ORDER BY a.applied_at LIMIT batch_size FOR UPDATE SKIP LOCKED))
        RETURNING aggregate_id, message_id
    ), idle AS (
        DELETE FROM outbox_applied_last
        WHERE aggregate_id = ANY (ARRAY(
            SELECT own.aggregate_id FROM purged AS p CROSS JOIN LATERAL (
                SELECT l.aggregate_id FROM outbox_applied_last AS l
                WHERE l.aggregate_id = p.aggregate_id AND l.message_id = p.message_id
                FOR UPDATE SKIP LOCKED) AS own))
    )
    SELECT count(*) INTO applied FROM purged;

    DELETE FROM outbox_absent
    WHERE ctid = ANY (ARRAY(
        SELECT a.ctid FROM outbox_absent AS a WHERE a.state = 'discarded' AND a.noted_at < cutoff
        ORDER BY a.noted_at LIMIT batch_size FOR UPDATE SKIP LOCKED));
    GET DIAGNOSTICS discarded = ROW_COUNT;
    RETURN greatest(received, applied, discarded) < batch_size;
END
$function$;

--- function outbox_purge_resends(interval, bigint)
CREATE OR REPLACE FUNCTION outbox_purge_resends(retention interval, batch_size bigint)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    deleted bigint;
BEGIN
    DELETE FROM outbox_resend_item
    WHERE ctid = ANY (ARRAY(
        SELECT own.ctid FROM outbox_resend AS r CROSS JOIN LATERAL (
            SELECT i.ctid FROM outbox_resend_item AS i WHERE i.resend_id = r.id AND i.aggregate_id <> ''
            ORDER BY i.result LIMIT batch_size FOR UPDATE SKIP LOCKED) AS own
        WHERE r.finished_at < now() - greatest(retention, interval '1 day')
           OR r.state = 'draft' AND r.started_at < now() - interval '1 day'
        LIMIT batch_size));
    GET DIAGNOSTICS deleted = ROW_COUNT;
    RETURN deleted < batch_size;
END
$function$;

--- function outbox_raise_horizon()
CREATE OR REPLACE FUNCTION outbox_raise_horizon()
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    newest CONSTANT bigint := (
        SELECT o.id FROM outbox AS o
        WHERE o.id <= (SELECT pg_sequence_last_value(pg_get_serial_sequence('outbox', 'id')))
        ORDER BY o.id DESC LIMIT 1);
BEGIN
    -- One caller at a time, so that the horizon never falls.
    IF pg_try_advisory_xact_lock(hashtext('outbox horizon'), 'outbox'::regclass::oid::integer) THEN
        IF newest > coalesce(pg_sequence_last_value('outbox_horizon'), 0) THEN
            PERFORM setval('outbox_horizon', newest);
        END IF;
        DELETE FROM outbox_reopened AS r
        WHERE coalesce((SELECT o.status FROM outbox AS o WHERE o.id = r.message_id), 'done') = 'done';
    END IF;
    RETURN coalesce(pg_sequence_last_value('outbox_horizon'), 0);
END
$function$;

--- function outbox_raise_ids(bigint)
CREATE OR REPLACE FUNCTION outbox_raise_ids(minimum bigint, OUT last_id bigint, OUT is_raised boolean)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    last_id := coalesce(pg_sequence_last_value(pg_get_serial_sequence('outbox', 'id')), 0);
    is_raised := last_id < minimum;
    IF is_raised AND minimum >= 9007199254740992 THEN
        RAISE EXCEPTION 'ids cannot be raised to %, which JavaScript consumers would misread: '
            'advance the sequence of outbox.id manually', minimum
            USING ERRCODE = 'numeric_value_out_of_range';
    ELSIF is_raised THEN
        last_id := outbox_advance_ids(true, minimum) - 1;
    END IF;
END
$function$;

--- function outbox_read_effects(bigint[])
CREATE OR REPLACE FUNCTION outbox_read_effects(ids bigint[])
 RETURNS TABLE(message_id bigint, effect text, applied_at timestamp with time zone)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM outbox_check_reader();
    RETURN QUERY SELECT * FROM outbox_effects(ids);
END
$function$;

--- function outbox_read_owed(bigint[])
CREATE OR REPLACE FUNCTION outbox_read_owed(ids bigint[])
 RETURNS TABLE(message_id bigint, inbox text)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    -- Here, current_user is the function's owner.
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    IF NOT has_column_privilege(caller, 'outbox', 'status', 'SELECT') THEN
        RAISE EXCEPTION 'permission denied for table outbox' USING ERRCODE = 'insufficient_privilege';
    END IF;
    RETURN QUERY SELECT * FROM outbox_owed(ids);
END
$function$;

--- function outbox_read_refused_gates()
CREATE OR REPLACE FUNCTION outbox_read_refused_gates()
 RETURNS TABLE(message_id bigint, lease_version bigint)
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM outbox_check_reader();
    RETURN QUERY SELECT * FROM outbox_refused_gates();
END
$function$;

--- function outbox_read_unapplied(bigint[])
CREATE OR REPLACE FUNCTION outbox_read_unapplied(ids bigint[])
 RETURNS bigint[]
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM outbox_check_reader();
    RETURN outbox_unapplied(ids);
END
$function$;

--- function outbox_read_unskip_obstacle(bigint)
CREATE OR REPLACE FUNCTION outbox_read_unskip_obstacle(wanted bigint)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM outbox_check_reader();
    RETURN outbox_unskip_obstacle(wanted);
END
$function$;

--- function outbox_read_watermark(text)
CREATE OR REPLACE FUNCTION outbox_read_watermark(watermark_id text)
 RETURNS TABLE(server_key text, tracked_since timestamp with time zone, complete_until timestamp with time zone, written_at timestamp with time zone, is_approved boolean, event_types text[])
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    subscribed CONSTANT text[] := ARRAY(SELECT s.event_type FROM outbox_subscription AS s ORDER BY 1);
BEGIN
    RETURN QUERY
    SELECT own.key, CASE WHEN w.event_types = subscribed THEN w.tracked_since ELSE w.complete_until END,
           w.complete_until, w.written_at, coalesce(w.approved_key = own.key, false), subscribed
    FROM outbox_inbox_key() AS own (key)
    LEFT JOIN outbox_watermark AS w ON w.id = watermark_id;
END
$function$;

--- function outbox_recall_sources(outbox_incoming[])
CREATE OR REPLACE FUNCTION outbox_recall_sources(messages outbox_incoming[])
 RETURNS outbox_incoming[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    message outbox_incoming;
BEGIN
    FOR place IN 1 .. cardinality(messages) LOOP
        message := messages[place];
        CONTINUE WHEN message.source <> 'outbox:unknown';

        SELECT a.source INTO message.source FROM outbox_absent AS a
        WHERE a.aggregate_id = message.aggregate_id AND a.outbox_id = message.outbox_id AND a.state = 'awaited'
        LIMIT 1;
        IF FOUND THEN
            message.headers := message.headers || jsonb_build_object('outbox:source', message.source);
            messages[place] := message;
        END IF;
    END LOOP;
    RETURN messages;
END
$function$;

--- function outbox_receive(text)
CREATE OR REPLACE FUNCTION outbox_receive(records text, OUT stored integer, OUT duplicates integer, OUT gated integer)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    has_kafka CONSTANT boolean := strpos(records, '"kafkaTopic"') > 0;
BEGIN
    IF (left(records, 100) ~ '^\s*\[') IS NOT TRUE THEN
        RAISE EXCEPTION 'records is not a JSON array: pass the Records of an SQS event as JSON text'
            USING ERRCODE = 'invalid_parameter_value';
    END IF;
    SELECT (s.counts).* INTO stored, duplicates, gated
    FROM (
        SELECT outbox_store(
            array_agg(m.source), array_agg(m.producer_id), array_agg(m.outbox_id),
            array_agg(m.aggregate_type), array_agg(m.aggregate_id), array_agg(m.event_type),
            array_agg(m.payload #>> '{}'), array_agg(m.headers), array_agg(m.digest),
            array_agg(m.deduplication_id), array_agg(m.is_escaped), array_agg(m.original),
            array_agg(m.kafka)) AS counts
        FROM (
            SELECT p.*, k.kafka,
                   CASE WHEN p.is_escaped OR octet_length(e.value::text) > 500000 OR k.kafka ? 'omitted'
                        THEN e.value::text END AS original
            FROM json_array_elements(records::json) WITH ORDINALITY AS e (value, place)
            CROSS JOIN LATERAL outbox_receive_parse(e.value::text) AS p
            LEFT JOIN LATERAL (SELECT j.value -> 'kafka' AS kafka FROM outbox_receive_json(e.value::text) AS j
                               WHERE has_kafka OFFSET 0) AS k ON true
            ORDER BY e.place) AS m) AS s;
END
$function$;

--- function outbox_receive_body(jsonb)
CREATE OR REPLACE FUNCTION outbox_receive_body(payload jsonb, OUT hash bigint, OUT envelope_id text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    body text := payload #>> '{}';
    envelope jsonb;
BEGIN
    -- An envelope is stored closed if it was given attributes, or was published again.
    FOR depth IN 1..3 LOOP
        EXIT WHEN body NOT LIKE '%"TopicArn"%';
        envelope := (outbox_receive_json(body)).value;
        EXIT WHEN (envelope @> '{"Type": "Notification"}'
                   AND jsonb_typeof(envelope -> 'Message') = 'string'
                   AND jsonb_typeof(envelope -> 'MessageId') = 'string') IS NOT TRUE;
        body := envelope ->> 'Message';
        envelope_id := envelope ->> 'MessageId';
    END LOOP;
    hash := hashtextextended(body COLLATE "C", 0);
END
$function$;

--- function outbox_receive_event(text, text, text, text, text, text)
CREATE OR REPLACE FUNCTION outbox_receive_event(source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN outbox_store_event(source, id, aggregate_type, aggregate_id, event_type, body) IS NOT NULL;
END
$function$;

--- function outbox_receive_json(text)
CREATE OR REPLACE FUNCTION outbox_receive_json(document text, OUT value jsonb, OUT is_escaped boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    FOREACH is_escaped IN ARRAY '{false,true}'::boolean[] LOOP
        BEGIN
            value := document::jsonb;
            RETURN;
        EXCEPTION WHEN data_exception OR program_limit_exceeded OR feature_not_supported THEN
            -- NUL, an unpaired surrogate, or a character outside the database's encoding.
            document := regexp_replace(replace(document, '\\', '\u005c'),
                                       '\\(u(?:0000|00[89a-f]|0[1-9a-f]|[1-9a-f]))', '\\\\\1', 'gi');
        END;
    END LOOP;
END
$function$;

--- function outbox_receive_lock(boolean, boolean)
CREATE OR REPLACE FUNCTION outbox_receive_lock(has_sourceless boolean, has_foreign boolean)
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
DECLARE
    inbox CONSTANT integer := 'outbox'::regclass::oid;
BEGIN
    -- The original of such a message may be in another group, whose guard does not cover it.
    IF has_foreign AND NOT has_sourceless THEN
        PERFORM FROM outbox_received_traits AS t WHERE NOT t.is_foreign
        ORDER BY t.is_foreign, t.body_hash LIMIT 1;
    END IF;
    IF has_sourceless OR FOUND THEN
        PERFORM pg_advisory_xact_lock(hashtext('outbox receive'), inbox);
    ELSE
        PERFORM pg_advisory_xact_lock_shared(hashtext('outbox receive'), inbox);
    END IF;
    RETURN true;
END
$function$;

--- function outbox_receive_parse(text)
CREATE OR REPLACE FUNCTION outbox_receive_parse(original text, OUT source text, OUT producer_id text, OUT outbox_id bigint, OUT deduplication_id text, OUT aggregate_id text, OUT aggregate_type text, OUT event_type text, OUT payload jsonb, OUT headers jsonb, OUT digest bytea, OUT is_escaped boolean)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    parsed record := outbox_receive_json(original);
    message CONSTANT jsonb := parsed.value;
    attributes jsonb := nullif(message -> 'messageAttributes', '{}');
    binaries text[];
    name text;
    written text;
    moved_to text;
    link text COLLATE "C";
BEGIN
    is_escaped := parsed.is_escaped;
    payload := message -> 'body';
    producer_id := message ->> 'messageId';
    IF (jsonb_typeof(payload) = 'string' AND length(producer_id) BETWEEN 1 AND 128) IS NOT TRUE THEN
        RAISE EXCEPTION 'a record has no messageId or no body: pass the Records of an SQS event '
            'unchanged' USING ERRCODE = 'invalid_parameter_value';
    END IF;
    source := coalesce('kafka:' || left(message ->> 'kafkaTopic', 256),
                       concat('sqs:', left(split_part(message ->> 'eventSourceARN', ':', -1), 256)));
    deduplication_id := message #>> '{attributes,MessageDeduplicationId}';
    headers := '{}';

    -- SNS puts the sender's attributes inside its envelope, so a message that has some is not one.
    IF (CASE jsonb_typeof(attributes) WHEN 'object' THEN attributes - 'Replayed' = '{}' ELSE true END)
        AND payload #>> '{}' LIKE '%"TopicArn"%'
    THEN
        parsed := outbox_receive_json(payload #>> '{}');
        -- SNS writes only strings. As text, a number such as 1e99999 would be too large to store.
        IF parsed.value @> '{"Type": "Notification"}' AND parsed.value ?& '{Timestamp,UnsubscribeURL}'
            AND parsed.value @? 'strict $ ? (@.TopicArn.type() == "string"
                && @.MessageId.type() == "string" && @.Message.type() == "string")'
            AND coalesce(jsonb_typeof(parsed.value -> 'Subject'), 'null') IN ('string', 'null')
            AND (parsed.value @? 'strict $.MessageAttributes.* ? (@.type() != "object"
                || @.*.type() != "string")') IS NOT TRUE
            AND parsed.value ->> 'TopicArn' LIKE 'arn:%:sns:%'
            AND length(parsed.value ->> 'MessageId') BETWEEN 1 AND 128
        THEN
            is_escaped := is_escaped OR parsed.is_escaped;
            source := 'sns:' || left(split_part(parsed.value ->> 'TopicArn', ':', -1), 256);
            producer_id := parsed.value ->> 'MessageId';
            payload := parsed.value -> 'Message';
            attributes := nullif(parsed.value -> 'MessageAttributes', '{}');
            headers := jsonb_strip_nulls(jsonb_build_object('Subject', parsed.value ->> 'Subject'));
        END IF;
    END IF;
    IF jsonb_typeof(attributes) = 'object' THEN
        SELECT headers || jsonb_object_agg(
                   CASE WHEN starts_with(a.key, 'outbox:') THEN 'x-' || a.key ELSE a.key END,
                   coalesce(a.value ->> 'stringValue', a.value ->> 'binaryValue',
                            a.value ->> 'Value', a.value #>> '{}', '')),
               array_agg(a.key) FILTER (
                   WHERE coalesce(a.value ->> 'dataType', a.value ->> 'Type') = 'Binary'
                     AND NOT starts_with(a.key, 'outbox:'))
        INTO headers, binaries
        FROM jsonb_each(attributes) AS a;
    END IF;

    IF headers ->> 'outbox-id' ~ '^[1-9][0-9]*$' AND length(headers ->> 'outbox-id') <= 18 THEN
        producer_id := headers ->> 'outbox-id';
        outbox_id := producer_id;
        headers := headers - 'outbox-id';
        -- A dead-letter queue replaces the deduplication id.
        source := CASE
            WHEN deduplication_id LIKE '_%-' || producer_id AND length(deduplication_id) <= 128
            THEN left(deduplication_id, -length(producer_id) - 1) ELSE 'outbox:unknown' END;
        -- Only a resend adds this attribute, so it is not part of the digest.
        moved_to := headers ->> 'outbox-moved-to';
        headers := headers - 'outbox-moved-to';
        -- A link differs between two sends, so it is not part of the digest either. One that names another
        -- message was copied from that, and is an ordinary header.
        link := headers ->> 'outbox-link';
        IF link ~ '^[!-~]+-[0-9]+ (?:queue|topic|run|skip) [!-~]+(?: [1-9][0-9]* [0-9]+(?: [!-~]+)*)?$'
            AND length(link) <= 1024
            AND split_part(split_part(link, ' ', 1), '-', -1) = producer_id
            AND length(split_part(link, ' ', 4)) <= 18 AND length(split_part(link, ' ', 5)) <= 17
            -- Padded, they compare as numbers do.
            AND lpad(split_part(link, ' ', 4), 18) < lpad(producer_id, 18)
        THEN
            headers := headers - 'outbox-link';
            source := left(split_part(link, ' ', 1), -length(producer_id) - 1);
            IF strpos(source, '%') > 0 THEN
                source := outbox_percent_decode(source);
            END IF;
            IF split_part(link, ' ', 3) <> '-' THEN
                headers := jsonb_build_object('created-at', split_part(link, ' ', 3)) || headers;
            END IF;
        ELSE
            link := NULL;
        END IF;
        -- With --sns-safe-attributes, an outbox sends some text as Binary.
        FOREACH name IN ARRAY coalesce(binaries, '{}') LOOP
            BEGIN
                headers := headers || jsonb_strip_nulls(jsonb_build_object(
                    name, convert_from(decode(headers ->> name, 'base64'), 'UTF8')));
            EXCEPTION WHEN data_exception THEN
                is_escaped := true;
            END;
        END LOOP;
    END IF;
    -- The trace context can differ between two sends of one message, and SNS adds Replayed to one from its archive.
    digest := sha256(convert_to((headers - '{traceparent,tracestate,Replayed}'::text[])::text
                                || (payload #>> '{}'), getdatabaseencoding()));

    IF outbox_id IS NOT NULL AND translate(headers ->> 'created-at', '123456789', '000000000')
                                 = '0000-00-00T00:00:00.000000Z' THEN
        BEGIN
            written := to_char((headers ->> 'created-at')::timestamptz AT TIME ZONE 'UTC',
                               'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
            headers := headers - 'created-at';
        EXCEPTION WHEN data_exception THEN
            NULL;  -- It stays an ordinary header.
        END;
    ELSIF outbox_id IS NULL AND message #>> '{attributes,SentTimestamp}' ~ '^[0-9]{13}$' THEN
        written := to_char(
            to_timestamp((message #>> '{attributes,SentTimestamp}')::bigint / 1000.0)
                AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
    END IF;
    aggregate_type := coalesce(nullif(headers ->> 'aggregate-type', ''), 'unknown');
    event_type := coalesce(nullif(headers ->> 'event-type', ''), 'unknown');
    aggregate_id := coalesce(nullif(message #>> '{attributes,MessageGroupId}', ''),
                             'no-group:' || producer_id);
    -- Without its group, a message has no predecessor here.
    IF link IS NOT NULL AND aggregate_id <> 'no-group:' || producer_id THEN
        link := translate(left(split_part(coalesce(message ->> 'eventSourceARN', ''), ':', -1), 256), ' ', '_')
                || ' ' || link;
    ELSE
        link := NULL;
    END IF;
    IF length(aggregate_id) > 256 THEN
        aggregate_id := left(aggregate_id, 128) || '...' || md5(aggregate_id);
    END IF;
    headers := (headers - '{aggregate-type,event-type}'::text[]) || jsonb_strip_nulls(
        jsonb_build_object('outbox:body', 'text', 'outbox:source', source,
                           'outbox:id', producer_id, 'outbox:time', written,
                           'outbox:moved-to', left(moved_to, 128), 'outbox:link', link));
END
$function$;

--- function outbox_receive_sources(text)
CREATE OR REPLACE FUNCTION outbox_receive_sources(aggregate text)
 RETURNS text[]
 LANGUAGE plpgsql
AS $function$
BEGIN
    -- One probe for each source, however many records the aggregate has.
    RETURN ARRAY(
        WITH RECURSIVE found (source) AS (
            SELECT '' COLLATE "C"
            UNION ALL
            SELECT (SELECT r.source FROM outbox_received AS r
                    WHERE r.aggregate_id = aggregate AND r.source > f.source
                    ORDER BY r.source LIMIT 1)
            FROM found AS f WHERE f.source IS NOT NULL
        )
        SELECT f.source FROM found AS f WHERE f.source <> ''
        UNION
        SELECT e.source FROM outbox_received_expired AS e WHERE e.aggregate_id = aggregate);
END
$function$;

--- function outbox_receive_unhandled_event(text, text, text, text, text, text)
CREATE OR REPLACE FUNCTION outbox_receive_unhandled_event(source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    stored_id CONSTANT bigint :=
        outbox_store_event(source, id, aggregate_type, aggregate_id, event_type, body);
BEGIN
    IF stored_id IS NULL THEN
        RETURN false;
    END IF;
    UPDATE outbox AS o SET status = 'done', done_at = now(), skip_reason = 'its event type had no function'
    WHERE o.id = stored_id AND o.status = 'pending';
    IF FOUND THEN
        INSERT INTO outbox_unhandled (message_id, event_type) VALUES (stored_id, event_type);
    END IF;
    RETURN true;
END
$function$;

--- function outbox_record_cause()
CREATE OR REPLACE FUNCTION outbox_record_cause()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    cause CONSTANT jsonb := current_setting('outbox.cause');
    key CONSTANT text := left(encode(sha256(convert_to(
        jsonb_build_array(cause -> 'identity', NEW.aggregate_type, NEW.event_type)::text,
        getdatabaseencoding())), 'hex'), 32);
    place CONSTANT integer := coalesce((cause ->> key)::integer, 0) + 1;
    name text := (cause ->> 'source') || '/' || (cause ->> 'id');
    problem text;
BEGIN
    -- A test can store an inbox's next message in the transaction that applied the last one.
    IF name IS NULL OR NEW.headers ? 'outbox:source' THEN
        RETURN NEW;
    END IF;

    -- Without the header, a replay would be applied twice (P11). A plain INSERT has no other check.
    -- A gate of outbox_enqueue_or_gate is checked when it is replaced.
    problem := (outbox_excess(NEW.aggregate_type, NEW.event_type, NEW.payload, NEW.headers, NEW.ordered,
                              current_setting('outbox.cause'))).problem;
    IF problem IS NOT NULL AND NEW.status <> 'dead' THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'check_violation';
    END IF;

    -- The rollback of a savepoint also takes this count back.
    PERFORM set_config('outbox.cause', (cause || jsonb_build_object(key, place))::text, true);
    IF name COLLATE "C" !~ '^[A-Za-z0-9_.:-]+/[A-Za-z0-9_.:-]+$' THEN
        name := outbox_percent_encode(cause ->> 'source', '/;\') || '/'
                || outbox_percent_encode(cause ->> 'id', '/;\');
    END IF;
    NEW.headers := outbox_with_cause(
        NEW.headers, concat_ws(';', name, key, place, cause ->> 'handling', NEW.id));

    -- A test cleaner may have restarted the ids without emptying this table.
    INSERT INTO outbox_cause (message_id, has_header, source, producer_id)
    VALUES (NEW.id, coalesce(NEW.headers ? 'outbox-cause', false), cause ->> 'source', cause ->> 'id')
    ON CONFLICT (message_id) DO UPDATE
    SET has_header = excluded.has_header, source = excluded.source, producer_id = excluded.producer_id;
    RETURN NEW;
END
$function$;

--- function outbox_record_failure()
CREATE OR REPLACE FUNCTION outbox_record_failure()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    has_failed CONSTANT boolean :=
        OLD.status = 'processing' AND NEW.status IN ('pending', 'dead') AND NEW.last_error IS NOT NULL;
    is_retried CONSTANT boolean := has_failed AND NEW.status = 'pending';
    error record;
    code text := NEW.error_code;
    failure_number bigint;
BEGIN
    error := outbox_split_error(OLD.last_error);
    IF error.text IS NOT NULL AND NEW.last_error = error.withheld AND NEW.status = OLD.status THEN
        -- This is that second UPDATE.
        RETURN NULL;
    END IF;

    IF OLD.status = 'dead' AND NEW.status <> 'dead' AND EXISTS (
        SELECT FROM outbox_wait AS w WHERE w.aggregate_id = OLD.aggregate_id AND w.message_id = OLD.id)
    THEN
        RAISE EXCEPTION 'message % waits for an earlier message of its aggregate: bring that back with `outbox '
            'reconcile --repair`, or give it up with `outbox stop-waiting`', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;

    IF OLD.status = 'dead' AND NEW.status = 'pending' AND EXISTS (
        SELECT FROM outbox_call AS c WHERE c.message_id = OLD.id AND c.is_key_expired)
    THEN
        RAISE EXCEPTION 'message % may have been executed by a provider that no longer knows its key: look it up '
            'there, and run `outbox retry` with --result-file or --not-executed', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;

    -- A dispatcher of 0.9.0 gives every gate the code `failed`. These two must not be retried blindly.
    IF NEW.status = 'dead' AND code = 'failed' AND NEW.last_error ~ '^(TransactionEnded|Crashed):' THEN
        code := split_part(NEW.last_error, ':', 1);
        UPDATE outbox AS o SET error_code = code WHERE o.id = NEW.id;
    END IF;

    -- The lock on the message serializes these writes.
    UPDATE outbox_failure AS f SET is_open = is_retried
    WHERE (f.message_id, f.number) = (NEW.id, 1) AND f.is_open <> is_retried;

    error := outbox_split_error(NEW.last_error);
    failure_number := outbox_failed_tries(NEW.id) + has_failed::integer;
    IF error.text IS NOT NULL THEN
        UPDATE outbox AS o SET last_error = error.withheld WHERE o.id = NEW.id AND o.last_error = NEW.last_error;
        INSERT INTO outbox_failure_text (message_id, number, text) VALUES (NEW.id, failure_number, left(error.text, 500))
        ON CONFLICT (message_id, number) DO UPDATE SET text = excluded.text;
    END IF;

    IF has_failed THEN
        INSERT INTO outbox_failure (message_id, number, is_open, error_code, error)
        VALUES (NEW.id, failure_number, is_retried AND failure_number = 1, code, left(error.withheld, 500))
        ON CONFLICT DO NOTHING;
        IF failure_number > 20 THEN
            DELETE FROM outbox_failure AS f WHERE (f.message_id, f.number) = (NEW.id, failure_number - 19);
            DELETE FROM outbox_failure_text AS t WHERE (t.message_id, t.number) = (NEW.id, failure_number - 19);
        END IF;
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_record_purge()
CREATE OR REPLACE FUNCTION outbox_record_purge()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    done_until timestamptz;
BEGIN
    IF NOT EXISTS (SELECT FROM deleted) THEN
        RETURN NULL;
    ELSIF strpos(current_query(), 'AS "purged!"') = 0 THEN
        IF NOT EXISTS (SELECT FROM outbox_purge_bound) THEN
            RETURN NULL;
        END IF;
        SELECT o.done_at INTO done_until FROM outbox AS o WHERE o.status = 'done' ORDER BY o.done_at, o.id LIMIT 1;
    END IF;
    WITH merged AS (
        DELETE FROM outbox_purge_bound AS b
        WHERE b.slot = ANY (ARRAY(SELECT l.slot FROM outbox_purge_bound AS l FOR UPDATE SKIP LOCKED))
        RETURNING b.last_id, b.done_before, b.aggregate_type
    )
    INSERT INTO outbox_purge_bound (last_id, done_before, aggregate_type)
    SELECT max(m.last_id), max(m.done_before), m.aggregate_type
    FROM (TABLE merged
          UNION ALL
          SELECT d.id, d.done_at + interval '1 microsecond',
                 CASE WHEN d.aggregate_type = ANY (ARRAY(SELECT r.aggregate_type FROM outbox_direct_route AS r))
                      THEN d.aggregate_type COLLATE "default" END
          FROM deleted AS d
          WHERE d.done_at <= coalesce(done_until, 'infinity')) AS m
    GROUP BY m.aggregate_type;
    RETURN NULL;
END
$function$;

--- function outbox_record_reconciliation(text, interval, bigint, bigint)
CREATE OR REPLACE FUNCTION outbox_record_reconciliation(consumer_name text, every interval, compared_messages bigint, different_messages bigint)
 RETURNS void
 LANGUAGE sql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
    DELETE FROM outbox_reconciliation AS r WHERE r.next_at < now() - interval '7 days';
    INSERT INTO outbox_reconciliation (consumer, next_at, compared, differences)
    SELECT left(consumer_name, 300), now() + every, compared_messages, different_messages
    WHERE (SELECT count(*) FROM outbox_reconciliation AS r WHERE r.consumer <> left(consumer_name, 300)) < 100
    ON CONFLICT (consumer) DO UPDATE
    SET finished_at = now(), next_at = excluded.next_at, compared = excluded.compared,
        differences = excluded.differences;
$function$;

--- function outbox_record_routes()
CREATE OR REPLACE FUNCTION outbox_record_routes()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    inboxes CONSTANT text[] := ARRAY(SELECT r.inbox FROM outbox_route_inboxes(NEW.routes) AS r);
    has_lost_types CONSTANT boolean := NEW.routes @? '$.* ? (@ == null)';
    holder text;
    route record;
BEGIN
    -- A lease leaves no trace, so only this tells an inbox whose receivers are down from one that needs none.
    IF NEW.source_queue IS NOT NULL THEN
        UPDATE outbox_identity SET had_receivers_at = now()
        WHERE one = (SELECT i.one FROM outbox_identity AS i
                     WHERE (i.had_receivers_at > now() - interval '1 day') IS NOT TRUE FOR UPDATE SKIP LOCKED);
    END IF;

    IF inboxes = '{}' AND NOT EXISTS (SELECT FROM outbox_direct_consumer) THEN
        RETURN NULL;
    END IF;
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;

    -- The rule of registry::agreement. The key '' is the default, and null means that a type is not sent.
    SELECT min(d.reported_by) INTO holder
    FROM outbox_destination AS d
    CROSS JOIN jsonb_object_keys(d.routes || NEW.routes) AS t (name)
    WHERE d.kind = 'dispatcher' AND d.name <> NEW.name AND d.routes_until > now()
      AND coalesce(d.routes -> t.name, d.routes -> '') #>> '{}'
          <> coalesce(NEW.routes -> t.name, NEW.routes -> '') #>> '{}';
    IF holder IS NOT NULL THEN
        RAISE EXCEPTION 'dispatcher % has leased a conflicting route first: stop the dispatchers that '
            'have the wrong route', holder USING ERRCODE = 'object_in_use';
    END IF;

    -- A route that is rolled back has a consumer's former name in its place. As a new consumer, the same
    -- inbox would get messages despite its hold, and ahead of those that it is owed.
    UPDATE outbox_direct_consumer AS c SET next_name = c.former_name
    WHERE c.former_name = ANY (inboxes) AND c.inbox <> ALL (inboxes)
      AND NOT EXISTS (SELECT FROM outbox_direct_consumer AS other WHERE other.inbox = c.former_name)
      AND EXISTS (SELECT FROM outbox_direct_route AS r
                  WHERE r.consumer_id = c.id AND outbox_route_reaches(NEW.routes, r.aggregate_type, c.former_name));
    PERFORM outbox_complete_rename(c.id)
    FROM outbox_direct_consumer AS c
    WHERE c.next_name = ANY (inboxes) AND c.inbox <> ALL (inboxes);

    FOR route IN
        SELECT r.consumer_id, r.aggregate_type, r.is_routed
        FROM outbox_direct_route AS r
        JOIN outbox_direct_consumer AS c ON c.id = r.consumer_id
        WHERE r.is_routed <> outbox_route_reaches(NEW.routes, r.aggregate_type, c.inbox)
        ORDER BY c.inbox
    LOOP
        IF route.is_routed THEN
            PERFORM outbox_leave_route(route.consumer_id, route.aggregate_type);
        -- A consumer of all types is not on their route while another dispatcher sends some elsewhere.
        ELSIF route.aggregate_type <> '' OR NOT has_lost_types THEN
            UPDATE outbox_direct_route AS r SET is_routed = true
            WHERE (r.consumer_id, r.aggregate_type) = (route.consumer_id, route.aggregate_type);
        END IF;
    END LOOP;

    INSERT INTO outbox_direct_consumer (inbox)
    SELECT unnest(inboxes) COLLATE "C" EXCEPT SELECT c.inbox FROM outbox_direct_consumer AS c;
    INSERT INTO outbox_direct_route (consumer_id, aggregate_type, since, is_routed)
    SELECT c.id, leased.aggregate_type, now(), true
    FROM outbox_route_inboxes(NEW.routes) AS leased
    JOIN outbox_direct_consumer AS c ON c.inbox = leased.inbox
    WHERE NOT EXISTS (SELECT FROM outbox_direct_route AS r
                      WHERE r.consumer_id = c.id AND r.aggregate_type = '' AND r.is_routed)
    ON CONFLICT DO NOTHING;
    RETURN NULL;
END
$function$;

--- function outbox_record_service(text)
CREATE OR REPLACE FUNCTION outbox_record_service(service text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_service AS s WHERE s.name = service) THEN
        INSERT INTO outbox_service (name) VALUES (service) ON CONFLICT DO NOTHING;
    END IF;
END
$function$;

--- function outbox_recover()
CREATE OR REPLACE FUNCTION outbox_recover()
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN outbox_advance_ids(true);
END
$function$;

--- function outbox_refusal(text, text, text, jsonb, jsonb, boolean)
CREATE OR REPLACE FUNCTION outbox_refusal(aggregate_type text, aggregate_id text, event_type text, payload jsonb, headers jsonb, ordered boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    RETURN coalesce(
        outbox_invalid_part(aggregate_type, aggregate_id, event_type, payload, headers, ordered),
        (outbox_excess(aggregate_type, event_type, payload, headers, ordered,
                       current_setting('outbox.cause', true))).problem);
END
$function$;

--- function outbox_refused_gates()
CREATE OR REPLACE FUNCTION outbox_refused_gates()
 RETURNS TABLE(message_id bigint, lease_version bigint)
 LANGUAGE sql
 STABLE
AS $function$
    SELECT e.message_id,
           (SELECT coalesce(a.lease_version, -1) FROM outbox_applied AS a WHERE a.message_id = e.message_id)
    FROM outbox_effects(ARRAY(
        SELECT g.id FROM (SELECT o.id FROM outbox AS o WHERE o.status = 'dead' ORDER BY o.id LIMIT 10000) AS g
        WHERE (SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = g.id) IS NOT NULL)) AS e
    WHERE e.effect = 'refused'
$function$;

--- function outbox_remove_consumer(text, text[], text, text)
CREATE OR REPLACE FUNCTION outbox_remove_consumer(inbox_name text, type_names text[], operator_name text, why text)
 RETURNS text[]
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    consumer outbox_direct_consumer;
    removed text[];
    dispatcher text;
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO consumer FROM outbox_direct_consumer AS c
    WHERE inbox_name IN (c.inbox, c.next_name)
    ORDER BY c.inbox = inbox_name DESC
    LIMIT 1
    FOR UPDATE;
    removed := ARRAY(
        SELECT r.aggregate_type FROM outbox_direct_route AS r
        WHERE r.consumer_id = consumer.id AND r.aggregate_type = ANY (type_names)
        ORDER BY r.aggregate_type);
    -- Its next lease would record the inbox again, without what it was owed.
    SELECT min(d.reported_by) INTO dispatcher
    FROM outbox_destination AS d
    CROSS JOIN unnest(removed) AS t (name)
    WHERE d.kind = 'dispatcher' AND d.routes_until > now()
      AND outbox_route_reaches(d.routes, t.name, consumer.inbox);
    IF dispatcher IS NOT NULL THEN
        RAISE EXCEPTION 'dispatcher % still sends to %: take the inbox off the route, and replace the '
            'dispatchers first', dispatcher, consumer.inbox USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF removed <> '{}' THEN
        PERFORM outbox_forget_routes(consumer.id, removed, operator_name, why);
    END IF;
    RETURN removed;
END
$function$;

--- function outbox_rename_consumer(text, text, text, text)
CREATE OR REPLACE FUNCTION outbox_rename_consumer(old_name text, new_name text, operator_name text, why text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    former outbox_direct_consumer;
    is_recorded_anew boolean;
BEGIN
    LOCK TABLE outbox_direct_route IN SHARE ROW EXCLUSIVE MODE;
    SELECT * INTO former FROM outbox_direct_consumer AS c WHERE c.inbox = old_name;
    is_recorded_anew := EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.inbox = new_name);
    IF former.id IS NULL AND NOT is_recorded_anew THEN
        RAISE EXCEPTION '% is not a recorded consumer: see `outbox consumer list`', old_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF is_recorded_anew
        AND EXISTS (SELECT FROM outbox_direct_route AS r WHERE r.consumer_id = former.id AND r.is_routed)
    THEN
        RAISE EXCEPTION '% and % are two consumers: choose another name, or remove one', old_name, new_name
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    UPDATE outbox_direct_consumer AS c SET next_name = new_name WHERE c.id = former.id;
    IF FOUND AND is_recorded_anew THEN
        PERFORM outbox_fall_behind(new_name);
        PERFORM outbox_complete_rename(former.id);
    END IF;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (operator_name, 'rename', 'queue', new_name, why,
            jsonb_build_object('name', old_name), jsonb_build_object('name', new_name));
END
$function$;

--- function outbox_reopen()
CREATE OR REPLACE FUNCTION outbox_reopen()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NEW.status <> 'done' THEN
        INSERT INTO outbox_reopened (aggregate_id, message_id) VALUES (NEW.aggregate_id, NEW.id);
    END IF;
    -- The bound was about another aggregate, or comes from another table.
    IF NEW.done_below IS NOT NULL AND NEW.aggregate_id IS DISTINCT FROM OLD.aggregate_id THEN
        UPDATE outbox SET done_below = NULL WHERE id = NEW.id;
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_reorder(text, text, text, boolean)
CREATE OR REPLACE FUNCTION outbox_reorder(aggregate text, operator_name text, why text, is_dry_run boolean, OUT obstacle text, OUT obstacle_id bigint, OUT admitted bigint[], OUT moved bigint[], OUT tried bigint[], OUT new_ids bigint[])
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '5s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    late bigint[];
    was record;
    new_id bigint;
    new_status text;
BEGIN
    IF NOT is_dry_run THEN
        PERFORM outbox_lock_aggregates(ARRAY[aggregate]);
        -- A claim skips these rows, and later finds none under the id that it saw.
        PERFORM FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (aggregate, 0) AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id FOR UPDATE;
    END IF;

    SELECT coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.is_late), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.is_admitted), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.must_move), '{}'),
           coalesce(array_agg(p.id ORDER BY p.place) FILTER (WHERE p.must_move AND p.was_tried), '{}')
    INTO late, admitted, moved, tried FROM outbox_reorder_plan(aggregate) AS p;
    new_ids := '{}';
    -- A late gate of a second kind may be neither admitted nor moved, but its retry needs to know of an obstacle.
    IF late = '{}' THEN
        RETURN;
    END IF;

    -- A request can outlive its timeout. If no handler has this lock, the records that are read next are final.
    IF NOT is_dry_run AND NOT pg_try_advisory_xact_lock(outbox_apply_lock(aggregate)) THEN
        obstacle := 'open_transaction';
    ELSIF EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = aggregate)
        OR EXISTS (SELECT FROM outbox_absent AS a WHERE a.aggregate_id = aggregate AND a.state = 'awaited')
    THEN
        obstacle := 'waiting';
    ELSE
        SELECT o.obstacle, o.obstacle_id INTO obstacle, obstacle_id
        FROM outbox_reorder_obstacle(aggregate, late, moved) AS o;
    END IF;
    IF obstacle IS NOT NULL OR is_dry_run THEN
        RETURN;
    END IF;

    -- A handler with an older REPEATABLE READ snapshot would still find a message under its former id, and
    -- apply it a second time. After this write, its outbox_apply is a serialization failure.
    INSERT INTO outbox_applied_last AS l (aggregate_id, message_id) VALUES (aggregate, 0)
    ON CONFLICT (aggregate_id) DO UPDATE SET message_id = l.message_id;

    FOR was IN
        SELECT p.is_admitted, p.must_move, m.*
        FROM outbox_reorder_plan(aggregate) AS p CROSS JOIN LATERAL (
            SELECT o.id, o.status, o.attempts, o.last_error, o.error_code, o.died_at, o.lease_version
            FROM outbox AS o WHERE o.id = p.id LIMIT 1) AS m
        WHERE p.is_admitted OR p.must_move
        ORDER BY p.place
    LOOP
        new_id := was.id;
        IF was.must_move THEN
            new_id := outbox_reorder_move(was.id);
            new_ids := new_ids || new_id;
        END IF;

        -- A successor may have died for lack of the late message. Every other gate needs its own decision.
        new_status := CASE
            WHEN was.is_admitted THEN 'pending'
            WHEN EXISTS (SELECT FROM outbox_call AS c WHERE c.message_id = new_id AND c.is_key_expired) THEN was.status
            WHEN was.lease_version > 0 AND was.died_at IS NOT NULL AND was.error_code IS DISTINCT FROM 'Crashed'
            THEN 'pending'
            ELSE was.status END;
        IF new_status = 'pending' THEN
            UPDATE outbox AS o
            SET status = 'pending', attempts = 0, available_at = now(), parked = false, died_at = NULL,
                last_error = CASE WHEN NOT was.is_admitted THEN o.last_error END,
                error_code = CASE WHEN NOT was.is_admitted THEN o.error_code END
            WHERE o.id = new_id
            RETURNING o.id INTO STRICT new_id;
        END IF;

        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'reorder', 'message', new_id::text, aggregate, why,
                jsonb_build_object('id', was.id, 'status', was.status, 'attempts', was.attempts,
                                   'last_error', was.last_error, 'error_code', was.error_code, 'died_at', was.died_at),
                jsonb_build_object('id', new_id, 'status', new_status));
    END LOOP;

    -- A late message that was retried has been parked behind its successor, and may now be the head.
    UPDATE outbox AS o SET parked = false, available_at = now() WHERE o.id = ANY (late) AND o.parked;
END
$function$;

--- function outbox_reorder_move(bigint)
CREATE OR REPLACE FUNCTION outbox_reorder_move(old_id bigint)
 RETURNS bigint
 LANGUAGE plpgsql
AS $function$
DECLARE
    revisions CONSTANT integer := (
        SELECT count(*) FROM outbox_audit AS a
        WHERE a.kind = 'message' AND a.name = old_id::text AND a.action IN ('retry', 'replace'));
    new_id bigint;
    is_copy boolean;
    has_older_key boolean;
BEGIN
    -- The time of its first try is about to go, but may be that of a call.
    PERFORM outbox_note_tries(o.id, true) FROM outbox AS o WHERE o.id = old_id AND o.first_tried_at IS NOT NULL;

    -- With an earlier first try, `outbox verify` would take it to have overtaken the late message.
    UPDATE outbox AS o SET id = DEFAULT, first_tried_at = NULL, done_below = NULL
    WHERE o.id = old_id
    RETURNING o.id, o.headers ? 'outbox-original-id' INTO STRICT new_id, is_copy;

    UPDATE outbox_received SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_traits SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_alias SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_received_cause SET original_id = new_id WHERE original_id = old_id;
    UPDATE outbox_repeat SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_replaced SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_failure SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_failure_text SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_call SET message_id = new_id WHERE message_id = old_id;
    UPDATE outbox_response SET message_id = new_id WHERE message_id = old_id;
    -- This column has no index.
    IF is_copy THEN
        UPDATE outbox_resend_item SET copy_id = new_id WHERE copy_id = old_id;
    END IF;

    -- After an earlier move, it still has the key from before that, unless it was retried since.
    UPDATE outbox_reordered AS r
    SET message_id = new_id, key_revision = CASE WHEN revisions = 0 THEN r.key_revision END
    WHERE r.message_id = old_id;
    has_older_key := FOUND AND revisions = 0;
    INSERT INTO outbox_reordered (former_id, message_id, key_revision)
    VALUES (old_id, new_id, CASE WHEN NOT has_older_key THEN revisions END);

    PERFORM outbox_update_key(new_id);
    RETURN new_id;
END
$function$;

--- function outbox_reorder_obstacle(text, bigint[], bigint[])
CREATE OR REPLACE FUNCTION outbox_reorder_obstacle(aggregate text, late bigint[], moved bigint[], OUT obstacle text, OUT obstacle_id bigint)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    last_handled bigint;
    first_late record;
BEGIN
    IF NOT outbox_knows_order(aggregate, late) THEN
        obstacle := 'unknown_order';
        RETURN;
    END IF;

    -- Unless records are required, the handler must have written one, also for what it last did here.
    IF NOT outbox_requires_apply() THEN
        SELECT o.id INTO last_handled FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (aggregate, 0) AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status LIKE 'done' AND o.skip_reason IS NULL
        ORDER BY o.aggregate_id DESC, o.id DESC LIMIT 1;
        IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL
            OR last_handled IS NOT NULL
               AND NOT EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = last_handled)
        THEN
            obstacle := 'no_records';
            RETURN;
        END IF;
    END IF;

    -- Of the finished successors, only a skipped one without a record has had no effect.
    FOR first_late IN
        SELECT r.source, min(r.outbox_id) AS outbox_id FROM outbox_received AS r
        WHERE r.message_id = ANY (late) GROUP BY r.source
    LOOP
        SELECT r.message_id INTO obstacle_id FROM outbox_received AS r
        WHERE r.aggregate_id = aggregate AND r.source = first_late.source AND r.outbox_id > first_late.outbox_id
          AND (SELECT c.is_dropped FROM outbox_received_cause AS c WHERE c.message_id = r.message_id) IS NOT TRUE
          AND ((SELECT o.status <> 'done' OR o.skip_reason IS NOT NULL
                FROM outbox AS o WHERE o.id = r.message_id) IS NOT TRUE
               OR (SELECT true FROM outbox_applied AS a WHERE a.message_id = r.message_id)
               -- These skips settle a message that its handler has had, and that may have been applied as a copy.
               OR (SELECT true FROM outbox_audit AS a
                   WHERE a.kind = 'message' AND a.name = r.message_id::text
                     AND (a.action = 'reapply' OR a.action = 'skip' AND a.before ->> 'status' = 'done') LIMIT 1))
        ORDER BY r.outbox_id LIMIT 1;
        IF FOUND OR EXISTS (SELECT FROM outbox_received_expired AS e
                            WHERE e.aggregate_id = aggregate AND e.source = first_late.source
                              AND e.outbox_id > first_late.outbox_id)
        THEN
            obstacle := 'applied';
            RETURN;
        END IF;
    END LOOP;

    SELECT m.obstacle, m.id INTO obstacle, obstacle_id
    FROM (SELECT o.id, CASE
                     WHEN (SELECT true FROM outbox_applied AS a WHERE a.message_id = o.id) THEN 'applied'
                     -- `--apply-again` has deleted its record.
                     WHEN (SELECT true FROM outbox_audit AS a
                           WHERE a.kind = 'message' AND a.name = o.id::text AND a.action = 'reapply' LIMIT 1)
                     THEN 'applied'
                     WHEN (SELECT true FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'success') LIMIT 1)
                          OR o.error_code = 'TransactionEnded'
                     THEN 'unrecorded'
                     WHEN o.status = 'processing' THEN 'in_flight' END AS obstacle
          FROM outbox AS o WHERE o.id = ANY (moved)) AS m
    WHERE m.obstacle IS NOT NULL
    ORDER BY m.id LIMIT 1;
END
$function$;

--- function outbox_reorder_plan(text, bigint)
CREATE OR REPLACE FUNCTION outbox_reorder_plan(aggregate text, after_id bigint DEFAULT 0)
 RETURNS TABLE(id bigint, place bigint, is_late boolean, is_admitted boolean, must_move boolean, was_tried boolean, source text, outbox_id bigint)
 LANGUAGE sql
 STABLE
AS $function$
    WITH unfinished AS MATERIALIZED (
        SELECT o.id, sent.source, sent.outbox_id, sent.is_replay,
               o.lease_version = 0 AND 'LateArrival' = ANY (string_to_array(o.error_code, ',')) AS arrived_late,
               o.status = 'dead' AND o.lease_version = 0 AND o.error_code = 'LateArrival' AS is_only_late,
               -- An earlier move has cleared first_tried_at.
               o.first_tried_at IS NOT NULL
                   OR (SELECT true FROM outbox_failure AS f WHERE f.message_id = o.id LIMIT 1) AS was_tried
        FROM outbox AS o
        LEFT JOIN LATERAL (
            SELECT r.source, r.outbox_id,
                   (SELECT c.original_id FROM outbox_received_cause AS c WHERE c.message_id = o.id) IS NOT NULL AS is_replay
            FROM outbox_received AS r
            WHERE r.message_id = o.id AND r.outbox_id IS NOT NULL
              AND o.headers ->> 'outbox:id' NOT LIKE '%-conflict-%'
            LIMIT 1) AS sent ON true
        WHERE (o.aggregate_id, o.id) > (aggregate, after_id)
          AND (o.aggregate_id, o.id) <= (aggregate, 9223372036854775807)
          AND o.status IN ('pending', 'processing', 'dead')
    ), placed AS (
        SELECT u.*, row_number() OVER (ORDER BY u.goes_before, u.outbox_id, u.id) AS place
        FROM (SELECT u.*,
                     CASE WHEN u.outbox_id IS NULL THEN u.id
                          ELSE least(u.id, min(u.id) FILTER (WHERE NOT u.is_replay)
                                           OVER (PARTITION BY u.source ORDER BY u.outbox_id DESC)) END AS goes_before
              FROM unfinished AS u) AS u
    )
    SELECT p.id, p.place, p.goes_before < p.id OR p.arrived_late IS TRUE, p.is_only_late IS TRUE,
           bool_or(p.id < p.previous_id) OVER (ORDER BY p.place) IS TRUE, p.was_tried IS TRUE, p.source, p.outbox_id
    FROM (SELECT p.*, lag(p.id) OVER (ORDER BY p.place) AS previous_id FROM placed AS p) AS p
$function$;

--- function outbox_repair(bigint, bigint, jsonb, text, text, boolean)
CREATE OR REPLACE FUNCTION outbox_repair(gate_id bigint, gate_version bigint, changes jsonb, operator_name text, why text, is_dry_run boolean, OUT repaired bigint[], OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    gate outbox;
    was outbox;
    fixed outbox;
    result record;
    target text := changes ->> 'aggregate_id';
    expected_status CONSTANT text :=
        CASE changes ->> 'status' WHEN 'pending' THEN 'pending' ELSE 'dead' END;
    next_id bigint;
    entry bigint;
    time_error text;
    time_code text;
BEGIN
    repaired := '{}';
    IF NOT is_dry_run THEN
        IF length(target) <= 128 THEN
            PERFORM outbox_guard_in_time(target);
        END IF;
        PERFORM FROM outbox AS o WHERE o.id = gate_id FOR UPDATE;
    END IF;
    SELECT * INTO gate FROM outbox AS o WHERE o.id = gate_id;
    IF (gate.status, gate.lease_version) IS DISTINCT FROM (expected_status, gate_version) THEN
        RETURN;
    END IF;
    result := outbox_repaired(gate, changes);
    target := nullif((result.stored).aggregate_id, gate.aggregate_id);
    IF target IS NOT NULL THEN
        -- Read before the check below, so that a message committed in between does not move.
        repaired := ARRAY(
            SELECT o.id FROM outbox AS o
            WHERE (o.aggregate_id, o.id) > (gate.aggregate_id, gate.id)
              AND (o.aggregate_id, o.id) <= (gate.aggregate_id, 9223372036854775807)
              AND o.status IN ('pending', 'processing', 'dead')
            ORDER BY o.aggregate_id, o.id);
        problem := outbox_move_refusal(gate, target);
    END IF;
    IF problem IS NULL AND (target IS NOT NULL OR (result.stored).aggregate_type <> gate.aggregate_type) THEN
        SELECT format('the later message %s was sent already, and its inbox would wait for this one in vain: keep '
                      'the aggregate id and type, or skip it and enqueue a new message', later.id)
        INTO problem
        FROM (SELECT o.id, o.skip_reason FROM outbox AS o
              WHERE (o.aggregate_id, o.id) > (gate.aggregate_id, gate.id)
                AND (o.aggregate_id, o.id) <= (gate.aggregate_id, 9223372036854775807) AND o.status LIKE 'done'
              ORDER BY o.aggregate_id, o.id OFFSET 0) AS later
        WHERE later.skip_reason IS NULL
        LIMIT 1;
    END IF;
    problem := coalesce(result.problem, problem);
    repaired := CASE WHEN problem IS NULL THEN gate_id || repaired ELSE '{}' END;
    IF is_dry_run THEN
        RETURN;
    END IF;

    FOREACH next_id IN ARRAY repaired LOOP
        SELECT * INTO was FROM outbox AS o WHERE o.id = next_id FOR UPDATE;
        CONTINUE WHEN NOT FOUND OR was.status = 'done';
        IF was.id <> gate_id THEN
            result := outbox_repaired(was, jsonb_build_object('aggregate_id', target));
            -- An infinite delay may mean "never", which needs its own decision.
            time_code := CASE WHEN was.lease_version = 0 AND 'InvalidTime' = ANY (string_to_array(was.error_code, ','))
                              THEN 'InvalidTime' END;
            time_error := time_code || coalesce(substring(was.last_error FROM 'InvalidTime(: .*)'), '');
        END IF;
        IF result.problem IS NULL THEN
            fixed := result.stored;
            UPDATE outbox AS o
            SET aggregate_type = fixed.aggregate_type, aggregate_id = fixed.aggregate_id,
                event_type = fixed.event_type, payload = fixed.payload, headers = fixed.headers,
                ordered = fixed.ordered, parked = false, attempts = 0, expired_leases = 0, crashes = 0,
                -- A backoff ends, but not a producer's delay.
                available_at = CASE WHEN o.status = 'pending' AND o.last_error IS NOT NULL THEN now()
                                    ELSE greatest(o.available_at, now()) END,
                -- As after a retry, the last failure stays visible.
                last_error = CASE WHEN o.lease_version = 0 THEN time_error ELSE o.last_error END,
                error_code = CASE WHEN o.lease_version = 0 THEN time_code ELSE o.error_code END,
                status = CASE WHEN time_error IS NULL THEN 'pending' ELSE o.status END,
                died_at = CASE WHEN time_error IS NOT NULL THEN o.died_at END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        ELSE
            UPDATE outbox AS o
            SET aggregate_id = target, parked = false,
                last_error = CASE WHEN o.headers ->> 'outbox:body' = 'invalid'
                                  THEN concat_ws('. ', 'InvalidContent: ' || result.problem, time_error)
                                  ELSE o.last_error END
            WHERE o.id = was.id
            RETURNING * INTO fixed;
        END IF;
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        VALUES (operator_name, 'replace', 'message', was.id::text, fixed.aggregate_id, why,
                jsonb_build_object(
                    'status', was.status, 'attempts', was.attempts, 'last_error', was.last_error,
                    'error_code', was.error_code, 'died_at', was.died_at, 'size_bytes', was.size_bytes,
                    'aggregate_type', was.aggregate_type, 'aggregate_id', was.aggregate_id,
                    'event_type', was.event_type),
                jsonb_build_object(
                    'status', fixed.status, 'attempts', fixed.attempts, 'size_bytes', fixed.size_bytes,
                    'aggregate_type', fixed.aggregate_type, 'aggregate_id', fixed.aggregate_id,
                    'event_type', fixed.event_type))
        RETURNING id INTO entry;
        IF was.id = gate_id AND coalesce(was.headers ->> 'outbox:body', 'text') = 'text' THEN
            INSERT INTO outbox_replaced (message_id, audit_id, payload, headers)
            VALUES (was.id, entry, was.payload, was.headers);
        END IF;
    END LOOP;
END
$function$;

--- function outbox_repaired(anyelement, jsonb)
CREATE OR REPLACE FUNCTION outbox_repaired(INOUT stored anyelement, changes jsonb, OUT problem text)
 RETURNS record
 LANGUAGE plpgsql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    message record := stored;
    is_text boolean := message.headers ->> 'outbox:body' = 'text';
    body text := CASE WHEN is_text THEN message.payload #>> '{}' ELSE message.payload::text END;
    raw_headers text := message.headers - 'outbox:body';
    -- New headers do not change what caused the message, unless the operator removes that one.
    cause CONSTANT text := CASE WHEN (changes -> 'without_headers' ? 'outbox-cause') IS NOT TRUE
                                THEN message.headers ->> 'outbox-cause' END;
    fields jsonb;
    parsed record;
    needs_link boolean;
    keeps_excess boolean;
    checked record;
    excess record;
BEGIN
    -- A received message: the limits of SQS do not apply, and outbox_inbox restores its identity.
    IF message.headers ?& '{outbox:source,outbox:id}' THEN
        message.aggregate_type := coalesce(changes ->> 'aggregate_type', message.aggregate_type);
        message.event_type := coalesce(changes ->> 'event_type', message.event_type);
        message.payload := coalesce(to_jsonb(changes ->> 'payload'), message.payload);
        message.headers := ((jsonb_strip_nulls(jsonb_build_object('outbox-binary', message.headers -> 'outbox-binary'))
                             || coalesce((changes ->> 'headers')::jsonb, message.headers))
                            - ARRAY(SELECT jsonb_array_elements_text(changes -> 'without_headers')))
                           || '{"outbox:body": "text"}';
        message.headers := outbox_with_cause(message.headers, cause);
        stored := message;
        problem := CASE
            WHEN changes ->> 'aggregate_id' <> message.aggregate_id
            THEN 'a received message stays in its message group: omit --set-aggregate-id'
            WHEN message.payload = 'null' THEN 'it has no payload: provide one with --payload-file'
            WHEN octet_length(message.payload::text) + octet_length(message.headers::text) > 4190000
            THEN 'it would exceed 4 MiB as JSON: provide a smaller payload' END;
        RETURN;
    END IF;
    -- A stored message that has no room for the link need not make room for it.
    needs_link := (outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                 message.headers, true, NULL)).problem IS NULL;
    -- A plain INSERT can store a message beyond the limits of SQS, and a handler accepts it. So unless it was
    -- rejected for its contents, or gets another route, only its new parts have to be within those limits.
    keeps_excess := coalesce(message.headers ->> 'outbox:body', 'text') = 'text'
        AND message.error_code IS DISTINCT FROM 'rejected'
        AND coalesce(changes ->> 'aggregate_type', message.aggregate_type) = message.aggregate_type
        AND coalesce(outbox_invalid_part(message.aggregate_type, message.aggregate_id, message.event_type,
                                         message.payload, message.headers, true),
                     (outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                    message.headers, false, NULL)).problem) IS NOT NULL;
    IF message.headers ->> 'outbox:body' <> 'text' THEN
        SELECT r.original_payload, r.original_headers, r.original_fields
        INTO body, raw_headers, fields
        FROM outbox_replaced AS r
        WHERE r.message_id = message.id AND r.audit_id = 0;
        IF fields ->> 'problem' IS NOT NULL AND changes ->> 'payload' IS NULL THEN
            problem := 'its producer could not build a payload: provide one with --payload-file';
            RETURN;
        END IF;
        is_text := fields ->> 'is_text';
        message.aggregate_type := fields ->> 'aggregate_type';
        message.event_type := fields ->> 'event_type';
        IF (fields ->> 'ordered')::boolean AND NOT message.ordered THEN
            -- It had no key.
            message.aggregate_id := NULL;
            message.ordered := true;
        END IF;
    END IF;
    message.aggregate_type := coalesce(changes ->> 'aggregate_type', message.aggregate_type);
    message.event_type := coalesce(changes ->> 'event_type', message.event_type);
    message.aggregate_id := coalesce(
        changes ->> 'aggregate_id' || CASE WHEN message.ordered THEN '' ELSE '#' || message.id END,
        message.aggregate_id);
    IF is_text AND changes ->> 'headers' IS NOT NULL THEN
        -- The headers of an invalid message need not be JSON.
        parsed := outbox_parse('', '', '', '', raw_headers, '{}', true, true);
        IF parsed.headers ->> 'outbox-binary' IS NOT NULL THEN
            changes := changes || jsonb_build_object('headers',
                (jsonb_build_object('outbox-binary', parsed.headers -> 'outbox-binary')
                 || (changes ->> 'headers')::jsonb)::text);
        END IF;
    END IF;
    parsed := outbox_parse(
        message.aggregate_type, message.aggregate_id, message.event_type,
        coalesce(changes ->> 'payload', body), coalesce(changes ->> 'headers', raw_headers),
        ARRAY(SELECT jsonb_array_elements_text(changes -> 'without_headers')), true,
        is_text OR (changes ->> 'is_text')::boolean);
    message.payload := parsed.payload;
    message.headers := parsed.headers || jsonb_strip_nulls(jsonb_build_object('outbox-cause', cause));
    stored := message;

    -- Without a payload, the contents cannot even be stored.
    IF keeps_excess AND parsed.payload IS NOT NULL THEN
        -- A valid value stands for each part that is unchanged.
        checked := outbox_parse(
            '-', coalesce(changes ->> 'aggregate_id', '-'), coalesce(changes ->> 'event_type', '-'),
            coalesce(changes ->> 'payload', '{}'), changes ->> 'headers', '{}', true,
            is_text OR (changes ->> 'is_text')::boolean);
        excess := outbox_excess('-', '-', checked.payload, checked.headers, false, NULL);
    ELSE
        checked := parsed;
        excess := outbox_excess(message.aggregate_type, message.event_type, message.payload,
                                message.headers, message.ordered AND needs_link, NULL);
    END IF;
    problem := coalesce(
        checked.problem,
        excess.problem || '; correct it with `outbox replace` and ' || excess.options,
        CASE WHEN octet_length(message.payload::text) + octet_length(message.headers::text) > 4190000
             THEN 'it would exceed 4 MiB as JSON: provide a smaller payload' END);
END
$function$;

--- function outbox_replay_digest(outbox_incoming, uuid)
CREATE OR REPLACE FUNCTION outbox_replay_digest(message outbox_incoming, key uuid)
 RETURNS bytea
 LANGUAGE plpgsql
AS $function$
DECLARE
    suffix CONSTANT text := '#' || message.producer_id;
BEGIN
    RETURN sha256(convert_to(jsonb_build_array(
        key, message.aggregate_type, message.event_type, message.payload,
        CASE WHEN right(message.aggregate_id, length(suffix)) = suffix
             THEN left(message.aggregate_id, 1 - length(suffix)) ELSE message.aggregate_id END,
        (SELECT jsonb_object_agg(h.name, h.value) FROM jsonb_each(message.headers) AS h (name, value)
         WHERE lower(h.name COLLATE "C") NOT IN ('outbox-cause', 'traceparent', 'tracestate')
           AND h.name <> 'Replayed'
           AND (message.kafka -> 'added' ? h.name) IS NOT TRUE
           AND NOT starts_with(h.name, 'outbox:')))::text, getdatabaseencoding()));
END
$function$;

--- function outbox_require_apply()
CREATE OR REPLACE FUNCTION outbox_require_apply()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    -- The usual case, in one query.
    PERFORM FROM outbox_applied AS a
    WHERE a.message_id = OLD.id AND OLD.status = 'processing'
      AND (SELECT s.kind FROM outbox_response AS s WHERE s.message_id = OLD.id LIMIT 1) IS NULL;
    IF FOUND THEN
        RETURN NEW;
    ELSIF (SELECT e.effect FROM outbox_effects(ARRAY[OLD.id]) AS e) = 'applied' THEN
        RETURN NEW;
    ELSIF OLD.status <> 'processing' THEN
        RAISE EXCEPTION 'message % is not applied, so it cannot be done: use `outbox skip`', OLD.id
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    -- Its dispatcher did not read the record, or a failover has lost it since.
    INSERT INTO outbox_response (message_id, kind) VALUES (OLD.id, 'success') ON CONFLICT DO NOTHING;
    NEW.status := 'pending';
    NEW.available_at := now() + interval '5 seconds';
    NEW.attempts := greatest(OLD.attempts - 1, 0);
    NEW.last_error := 'handler failed: NotApplied: the handler reported success, but did not commit '
                      'outbox_apply';
    NEW.error_code := 'handler_failed';
    NEW.done_at := NULL;
    NEW.queue := NULL;
    RETURN NEW;
END
$function$;

--- function outbox_require_apply_for(text, boolean)
CREATE OR REPLACE FUNCTION outbox_require_apply_for(aggregate_type text, is_required boolean DEFAULT true)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    wanted CONSTANT text := aggregate_type;
    types text[];
    sender text;
    unfinished bigint;
BEGIN
    IF (wanted <> '' AND wanted !~ '[,*]' AND is_required IS NOT NULL) IS NOT TRUE THEN
        RAISE EXCEPTION 'expected one whole aggregate type, not a list or a pattern: name each separately'
            USING ERRCODE = 'invalid_parameter_value';
    ELSIF EXISTS (SELECT FROM pg_trigger AS t
                  WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        RAISE EXCEPTION 'schema % is an inbox: use --require-apply, which covers all of its types',
            current_schema() USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF (wanted = ANY (outbox_required_types())) = is_required THEN
        RETURN;
    END IF;

    -- This mode also waits for the open transactions of handlers.
    LOCK outbox IN ACCESS EXCLUSIVE MODE;
    types := array_remove(outbox_required_types(), wanted);
    IF is_required THEN
        -- P10: what it sends could not become done, so the handler would apply it as well.
        SELECT min(d.reported_by) INTO sender FROM outbox_destination AS d
        WHERE d.kind = 'dispatcher' AND d.routes_until > now()
          AND coalesce(d.routes -> wanted, d.routes -> '') #>> '{}' NOT IN ('a webhook', 'handler');
        IF sender IS NOT NULL THEN
            RAISE EXCEPTION 'dispatcher % sends aggregate type % elsewhere than to a handler: stop it '
                'first; for `outbox dev`, add the type to `require-apply-for` in outbox.toml', sender, wanted
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        types := types || wanted;
    ELSE
        -- P10: an inbox does not know this record, and would apply the message again.
        SELECT min(o.id) INTO unfinished FROM outbox AS o
        WHERE o.status IN ('pending', 'processing', 'dead') AND o.aggregate_type = wanted
          AND (o.status = 'processing' OR o.lease_expired_at IS NOT NULL
               OR EXISTS (SELECT FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'timeout'))
               OR EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = o.id));
        IF unfinished IS NOT NULL THEN
            RAISE EXCEPTION 'message % may be applied but is not done, so another destination could '
                'apply it again: let its handler finish it or resolve it, and hold the type',
                unfinished USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
    END IF;

    IF types = '{}' THEN
        DROP TRIGGER IF EXISTS outbox_require_apply_for ON outbox;
    ELSE
        EXECUTE format('CREATE OR REPLACE TRIGGER outbox_require_apply_for '
            'BEFORE UPDATE OF status ON outbox FOR EACH ROW '
            'WHEN (NEW.status = ''done'' AND OLD.status <> ''done'' AND NEW.skip_reason IS NULL '
            'AND NEW.aggregate_type = ANY (%1$L::text[])) '
            'EXECUTE FUNCTION outbox_require_apply(%1$L)', types);
    END IF;
END
$function$;

--- function outbox_required_types()
CREATE OR REPLACE FUNCTION outbox_required_types()
 RETURNS text[]
 LANGUAGE plpgsql
 STABLE
AS $function$
DECLARE
    argument bytea;
BEGIN
    SELECT t.tgargs INTO argument FROM pg_trigger AS t
    WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_require_apply_for';
    RETURN coalesce(convert_from(rtrim(argument, decode('00', 'hex')), getdatabaseencoding()), '{}');
END
$function$;

--- function outbox_requires_apply()
CREATE OR REPLACE FUNCTION outbox_requires_apply()
 RETURNS boolean
 LANGUAGE sql
 STABLE
AS $function$
    SELECT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_require_apply')
$function$;

--- function outbox_resend_copy(bigint, bigint[])
CREATE OR REPLACE FUNCTION outbox_resend_copy(resend bigint, ids bigint[])
 RETURNS TABLE(original_id bigint, result text, copy_id bigint)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '50ms'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    FOREACH original_id IN ARRAY ids LOOP
        result := coalesce(outbox_resend_obstacle(original_id, true), 'resent');
        copy_id := NULL;
        IF result = 'resent' THEN
            BEGIN
                SELECT outbox_append_copy(o, resend) INTO copy_id FROM outbox AS o WHERE o.id = original_id;
                IF NOT FOUND THEN
                    result := 'purged';
                END IF;
            EXCEPTION WHEN lock_not_available THEN
                -- Yield, so that a producer does not become the victim of a deadlock.
                RETURN;
            END;
        END IF;
        RETURN NEXT;
    END LOOP;
END
$function$;

--- function outbox_resend_obstacle(bigint, boolean)
CREATE OR REPLACE FUNCTION outbox_resend_obstacle(message_id bigint, as_copy boolean)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    m outbox;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = message_id;
    IF NOT FOUND THEN
        RETURN 'purged';
    ELSIF m.headers ->> 'outbox:body' = 'erased' THEN
        RETURN 'erased';
    ELSIF m.status <> 'done' OR m.skip_reason IS NOT NULL THEN
        RETURN 'unsendable';
    ELSIF NOT as_copy THEN
        -- It has overtaken that one in its run, and its new link would not name it (P10).
        PERFORM FROM outbox AS o
        WHERE (o.aggregate_id, o.id) > (m.aggregate_id, 0) AND (o.aggregate_id, o.id) < (m.aggregate_id, m.id)
          AND o.status IN ('pending', 'processing', 'dead')
        ORDER BY o.aggregate_id, o.id LIMIT 1;
        RETURN CASE WHEN FOUND THEN 'unsendable' END;
    END IF;

    RETURN CASE
        -- A copy needs room for one more header. The limits of SQS do not apply to a handler.
        WHEN m.size_bytes > 4194000 THEN 'unsendable'
        WHEN m.headers ? 'outbox:id' OR starts_with(m.queue, 'webhook:') THEN NULL
        -- Checked as unordered: a copy without room for the link is sent without it.
        WHEN outbox_refusal(m.aggregate_type, 'any', m.event_type, m.payload,
                            m.headers - 'outbox-cause'
                                || jsonb_build_object('outbox-original-id', m.id::text),
                            false) IS NOT NULL THEN 'unsendable' END;
END
$function$;

--- function outbox_role_prefix(text, boolean, text[], boolean)
CREATE OR REPLACE FUNCTION outbox_role_prefix(wanted text, is_derived boolean, logins text[], separates boolean)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    -- With the suffix, it has no more than the 50 characters of any prefix.
    stem CONSTANT text := left(wanted, 43);
    stored CONSTANT text := (SELECT i.role_prefix FROM outbox_identity AS i);
    candidate text := CASE WHEN is_derived AND stored ~ ('^' || stem || '_[0-9a-f]{6}$') THEN stored ELSE wanted END;
    is_used_here boolean;
BEGIN
    WHILE is_derived LOOP
        SELECT s.is_used_here INTO is_used_here FROM outbox_shared_roles() AS s WHERE s.prefix = candidate;
        EXIT WHEN NOT FOUND;
        EXIT WHEN is_used_here AND NOT separates AND NOT EXISTS (
            SELECT FROM pg_roles AS login
            WHERE login.rolname = ANY (logins) AND NOT EXISTS (
                SELECT FROM pg_roles AS r
                WHERE r.rolname ~ ('^' || candidate || '_[a-z]+$') AND pg_has_role(login.oid, r.oid, 'USAGE')));
        candidate := stem || '_' || left(md5(candidate || '/' || current_database()), 6);
    END LOOP;

    IF stored IS DISTINCT FROM (CASE WHEN is_derived THEN candidate END) THEN
        UPDATE outbox_identity SET role_prefix = CASE WHEN is_derived THEN candidate END WHERE one;
    END IF;
    RETURN candidate;
END
$function$;

--- function outbox_route_inboxes(jsonb)
CREATE OR REPLACE FUNCTION outbox_route_inboxes(routes jsonb)
 RETURNS TABLE(aggregate_type text, destination text, inbox text)
 LANGUAGE plpgsql
 IMMUTABLE ROWS 3
AS $function$
BEGIN
    RETURN QUERY
    SELECT r.key, r.value, unnest(string_to_array(r.value, '+'))
    FROM jsonb_each_text(routes) AS r
    WHERE starts_with(r.value, 'inbox:');
END
$function$;

--- function outbox_route_owes(outbox_direct_route, bigint, text)
CREATE OR REPLACE FUNCTION outbox_route_owes(route outbox_direct_route, message_id bigint, aggregate_type text)
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
AS $function$
BEGIN
    IF route.aggregate_type NOT IN ('', aggregate_type) THEN
        RETURN false;
    END IF;
    RETURN route.is_declared
        OR aggregate_type <> ALL (outbox_required_types())
           AND NOT EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = outbox_route_owes.message_id);
END
$function$;

--- function outbox_route_reaches(jsonb, text, text)
CREATE OR REPLACE FUNCTION outbox_route_reaches(routes jsonb, aggregate_type text, inbox text)
 RETURNS boolean
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    RETURN (SELECT bool_and(inbox = ANY (string_to_array(r.value, '+')))
            FROM jsonb_each_text(routes) AS r
            WHERE aggregate_type IN (r.key, '') OR r.key = '' AND NOT routes ? aggregate_type);
END
$function$;

--- function outbox_save_schedule(text, bigint, jsonb)
CREATE OR REPLACE FUNCTION outbox_save_schedule(schedule text, held_version bigint, new_progress jsonb)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF octet_length(new_progress::text) > 2000000 THEN
        RAISE EXCEPTION 'the progress of a schedule is limited to 2 MB' USING ERRCODE = 'program_limit_exceeded';
    END IF;

    UPDATE outbox_schedule AS s SET progress = new_progress
    WHERE s.key = outbox_schedule_key(schedule) AND s.lease_version = held_version;
    RETURN FOUND;
END
$function$;

--- function outbox_schedule_key(text)
CREATE OR REPLACE FUNCTION outbox_schedule_key(schedule text)
 RETURNS text
 LANGUAGE sql
 STABLE
AS $function$
    -- Here, current_user is the owner of the calling function.
    SELECT CASE WHEN has_column_privilege(coalesce(nullif(current_setting('role'), 'none'), session_user),
                                          'outbox', 'lease_version', 'UPDATE')
                THEN 'dispatcher:' ELSE 'reader:' END || left(schedule, 100);
$function$;

--- function outbox_schedules_for_purge(interval)
CREATE OR REPLACE FUNCTION outbox_schedules_for_purge(retention interval)
 RETURNS TABLE(inbox_source text, lease_until timestamp with time zone, progress jsonb, expired_before timestamp with time zone)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    -- Here, current_user is the function's owner.
    caller CONSTANT name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    PERFORM outbox_check_reader();

    IF retention IS NOT NULL THEN
        IF NOT has_table_privilege(caller, 'outbox', 'DELETE') THEN
            RAISE EXCEPTION 'permission denied for table outbox' USING ERRCODE = 'insufficient_privilege';
        END IF;
        -- A purge waits for nobody. The next one notes what this one skips.
        UPDATE outbox_schedule AS s SET expired_before = now() - retention
        WHERE s.key = ANY (ARRAY(SELECT free.key FROM outbox_schedule AS free FOR UPDATE SKIP LOCKED));
    END IF;

    RETURN QUERY
    SELECT s.inbox_source, s.lease_until, s.progress, coalesce(now() - retention, s.expired_before)
    FROM outbox_schedule AS s
    WHERE s.progress IS NOT NULL
    ORDER BY s.key;
END
$function$;

--- function outbox_server_key()
CREATE OR REPLACE FUNCTION outbox_server_key()
 RETURNS bigint
 LANGUAGE plpgsql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN (date_part('epoch', pg_postmaster_start_time()) * 1000000)::bigint
        + 'outbox'::regclass::oid::bigint + hashtext(pg_relation_filepath('outbox_server') COLLATE "C");
END
$function$;

--- function outbox_set_local(text, text)
CREATE OR REPLACE FUNCTION outbox_set_local(setting text, value text)
 RETURNS text
 LANGUAGE plpgsql
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NOT (has_function_privilege('outbox_apply(text)'::regprocedure, 'EXECUTE')
        OR has_function_privilege(
            'outbox_receive_event(text, text, text, text, text, text)'::regprocedure, 'EXECUTE')
        OR has_function_privilege(
            'outbox_receive_unhandled_event(text, text, text, text, text, text)'::regprocedure, 'EXECUTE'))
    THEN
        RAISE EXCEPTION 'permission denied for function outbox_set_local'
            USING ERRCODE = 'insufficient_privilege',
                  HINT = 'Grant this login the role handler or receiver.';
    END IF;

    IF (setting IN ('client_connection_check_interval', 'idle_in_transaction_session_timeout',
                    'statement_timeout')) IS NOT TRUE
    THEN
        RAISE EXCEPTION 'outbox_set_local does not change this setting: use SET LOCAL'
            USING ERRCODE = 'insufficient_privilege';
    END IF;

    RETURN set_config(setting, value, true);
END
$function$;

--- function outbox_set_waiting(boolean)
CREATE OR REPLACE FUNCTION outbox_set_waiting(waits boolean)
 RETURNS void
 LANGUAGE plpgsql
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    UPDATE outbox_identity AS i SET waits_for_predecessors = waits WHERE i.waits_for_predecessors <> waits;
    IF waits THEN
        RETURN;
    END IF;

    -- A receiver that has read the former setting finishes first.
    IF FOUND THEN
        PERFORM outbox_receive_lock(has_sourceless => true, has_foreign => false);
    END IF;
    DELETE FROM outbox_absent AS a WHERE a.state = 'awaited' AND NOT a.is_from_run;
END
$function$;

--- function outbox_settle_move()
CREATE OR REPLACE FUNCTION outbox_settle_move()
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    is_expected boolean;
    drawn CONSTANT text := right(gen_random_uuid()::text, 12);
BEGIN
    IF NOT EXISTS (SELECT FROM outbox_identity AS i WHERE i.location <> outbox_location())
        OR outbox_pause() IS NOT NULL
    THEN
        RETURN;
    END IF;

    SELECT i.move_expected_until > now() INTO is_expected
    FROM outbox_identity AS i WHERE i.location <> outbox_location() FOR UPDATE;
    IF NOT FOUND THEN
        -- Another session was first.
        RETURN;
    ELSIF is_expected THEN
        PERFORM outbox_confirm_original(session_user, 'the move was expected', NULL);
        RETURN;
    END IF;

    -- Its entry looks like that of a new installation, which is the only kind that a test cleaner can empty.
    UPDATE outbox_identity SET source = drawn, location = DEFAULT, move_expected_until = NULL WHERE one;
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (session_user, 'source', 'outbox', 'outbox', 'a copy of an unused database', '{}',
            jsonb_build_object('source', drawn));
END
$function$;

--- function outbox_shared_roles()
CREATE OR REPLACE FUNCTION outbox_shared_roles()
 RETURNS TABLE(prefix text, is_used_here boolean, other_databases text[])
 LANGUAGE sql
 STABLE
 SET search_path TO :"schema", 'pg_temp'
AS $function$
    SELECT left(r.rolname, -length('_dispatcher')),
           EXISTS (SELECT FROM pg_proc AS p CROSS JOIN aclexplode(p.proacl) AS acl
                   WHERE p.oid = 'outbox_raise_horizon'::regproc AND acl.grantee = r.oid),
           used.elsewhere
    FROM pg_roles AS r
    CROSS JOIN LATERAL (
        SELECT ARRAY(SELECT d.datname::text FROM pg_database AS d
                     WHERE d.datname <> current_database()
                       AND d.oid IN (SELECT s.dbid FROM pg_shdepend AS s
                                     WHERE (s.refclassid, s.refobjid, s.deptype) = ('pg_authid'::regclass, r.oid, 'a'))
                     ORDER BY d.datname)) AS used (elsewhere)
    WHERE r.rolname LIKE '%\_dispatcher' AND used.elsewhere <> '{}'
$function$;

--- function outbox_source_since(text)
CREATE OR REPLACE FUNCTION outbox_source_since(source_name text)
 RETURNS timestamp with time zone
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    stored outbox_audit;
    since timestamptz;
BEGIN
    PERFORM outbox_check_reader();

    SELECT a.* INTO stored
    FROM outbox_audit AS a
    WHERE a.kind = 'outbox' AND a.name = 'outbox' AND a.action = 'source'
      AND a.after ->> 'source' = source_name AND a.before ->> 'source' IS DISTINCT FROM source_name
    -- Plain `a.id` could select a scan of the primary key.
    ORDER BY a.id + 0
    LIMIT 1;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;

    since := least(stored.answered_at,
                   (SELECT min(p.started_at) FROM outbox_source_period AS p WHERE p.source = source_name));
    IF stored.after ? 'is_copy' OR EXISTS (SELECT FROM outbox_source_period AS p WHERE p.started_at < since) THEN
        RETURN since;
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_split_error(text)
CREATE OR REPLACE FUNCTION outbox_split_error(error text, OUT withheld text, OUT text text)
 RETURNS record
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
DECLARE
    separator CONSTANT text := '; response: ';
    placeholder CONSTANT text := '(withheld)';
    place CONSTANT integer := nullif(strpos(error, separator), 0);
BEGIN
    text := nullif(substr(error, place + length(separator)), placeholder);
    withheld := coalesce(left(error, place - 1) || separator || placeholder, error);
END
$function$;

--- function outbox_start_reading(text)
CREATE OR REPLACE FUNCTION outbox_start_reading(queue_name text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    INSERT INTO outbox_reading (queue, stream) VALUES (left(queue_name, 256), '') ON CONFLICT DO NOTHING;
END
$function$;

--- function outbox_statement_sees_record(bigint)
CREATE OR REPLACE FUNCTION outbox_statement_sees_record(wanted bigint)
 RETURNS boolean
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    RETURN EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted);
END
$function$;

--- function outbox_stop_waiting(text, text, text)
CREATE OR REPLACE FUNCTION outbox_stop_waiting(aggregate text, operator_name text, why text)
 RETURNS TABLE(source text, outbox_id bigint)
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '5s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM outbox_lock_aggregates(ARRAY[aggregate]);

    RETURN QUERY
    WITH abandoned AS (
        UPDATE outbox_absent AS a SET state = 'abandoned', noted_at = now()
        WHERE a.aggregate_id = aggregate AND a.state = 'awaited'
        RETURNING a.source, a.outbox_id, a.event_type
    ), audited AS (
        INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
        SELECT operator_name, 'abandon', 'aggregate', aggregate, aggregate, why,
               jsonb_build_object('awaited', jsonb_agg(a ORDER BY a.source, a.outbox_id)), '{}'
        FROM abandoned AS a HAVING count(*) > 0
    )
    SELECT a.source::text, a.outbox_id FROM abandoned AS a ORDER BY a.source, a.outbox_id;

    PERFORM outbox_place(aggregate);
END
$function$;

--- function outbox_store(text[], text[], bigint[], text[], text[], text[], text[], jsonb[], bytea[], text[], boolean[], text[], jsonb[], boolean)
CREATE OR REPLACE FUNCTION outbox_store(sources text[], producer_ids text[], outbox_ids bigint[], aggregate_types text[], aggregate_ids text[], event_types text[], bodies text[], message_headers jsonb[], digests bytea[] DEFAULT NULL::bytea[], deduplication_ids text[] DEFAULT NULL::text[], are_escaped boolean[] DEFAULT NULL::boolean[], originals text[] DEFAULT NULL::text[], from_kafka jsonb[] DEFAULT NULL::jsonb[], are_external boolean DEFAULT false, OUT stored integer, OUT duplicates integer, OUT gated integer)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET jit TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    has_sourceless CONSTANT boolean := 'outbox:unknown' = ANY (sources);
    has_foreign CONSTANT boolean := array_position(outbox_ids, NULL) IS NOT NULL;
    is_inbox boolean;
    has_moved boolean;
    subscribed text[];
    unversioned text;
    is_discarded boolean;
    discarded text[];
    discard outbox_incoming;
    -- Those that came through a queue. A successor can name them.
    discards outbox_incoming[] := '{}';
    body record;
    message outbox_incoming;
    messages outbox_incoming[] := '{}';
    ordinary integer[];
    admitted outbox_incoming[] := '{}';
BEGIN
    SELECT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox'),
           ARRAY(SELECT s.event_type FROM outbox_subscription AS s),
           cardinality(sources) > 0 AND (SELECT i.location FROM outbox_identity AS i WHERE i.one) <> outbox_location()
    INTO is_inbox, subscribed, has_moved;
    IF NOT is_inbox THEN
        RAISE EXCEPTION 'schema % is an outbox, which would send received messages again: create '
            'an inbox with `outbox migrate --inbox --schema NAME`', current_schema()
            USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE EXCEPTION 'outbox_receive must see what other receivers commit: call it under READ '
            'COMMITTED' USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF coalesce(cardinality(sources), 0) <> ANY (ARRAY[
        cardinality(producer_ids), cardinality(outbox_ids), cardinality(aggregate_types),
        cardinality(aggregate_ids), cardinality(event_types), cardinality(bodies),
        cardinality(message_headers)])
    THEN
        RAISE EXCEPTION 'the arrays differ in length: give each one element per message'
            USING ERRCODE = 'invalid_parameter_value';
    END IF;

    -- A provider's event comes through the application's API, which a pause leaves running.
    IF has_moved AND are_external THEN
        PERFORM outbox_settle_move();
    ELSIF has_moved THEN
        PERFORM outbox_admit(NULL, '{}');
    END IF;

    -- The caller acknowledges the messages after the commit.
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;

    FOR place IN 1 .. coalesce(cardinality(sources), 0) LOOP
        -- A notice stands in for a message that its producer has skipped, and counts as a discard of that.
        is_discarded := event_types[place] = 'outbox:skipped'
            AND split_part(message_headers[place] ->> 'outbox:link', ' ', 3) = 'skip';
        IF subscribed <> '{}' AND is_discarded IS NOT TRUE THEN
            unversioned := regexp_replace(event_types[place] COLLATE "C", '([.]v[0-9]+)+$', '');
            -- A message without a type may have lost it on its way. Nothing could resend an external one.
            IF NOT are_external AND unversioned <> ALL (subscribed || 'unknown'::text) THEN
                discarded := array_append(discarded, unversioned);
                is_discarded := true;
            END IF;
        END IF;
        IF is_discarded THEN
            IF deduplication_ids IS NOT NULL AND from_kafka[place] IS NULL AND outbox_ids[place] IS NOT NULL THEN
                discard.source := sources[place];
                discard.outbox_id := outbox_ids[place];
                discard.aggregate_id := aggregate_ids[place];
                discard.link := message_headers[place] ->> 'outbox:link';
                discards := array_append(discards, discard);
            END IF;
            CONTINUE;
        END IF;

        message.source := sources[place];
        message.producer_id := producer_ids[place];
        message.outbox_id := outbox_ids[place];
        message.aggregate_type := aggregate_types[place];
        message.aggregate_id := aggregate_ids[place];
        message.event_type := event_types[place];
        message.payload := to_jsonb(bodies[place]);
        message.link := message_headers[place] ->> 'outbox:link';
        message.headers := message_headers[place] - 'outbox:link' || jsonb_build_object(
            'outbox:body', 'text', 'outbox:source', message.source, 'outbox:id', message.producer_id);
        message.written_at := message.headers ->> 'outbox:time';
        message.deduplication_id := deduplication_ids[place];
        message.is_escaped := are_escaped[place];
        message.original := originals[place];
        message.kafka := from_kafka[place];
        -- The default is the digest that outbox_receive_parse gives the same message from a queue.
        message.digest := coalesce(digests[place], sha256(convert_to((
            message_headers[place] - '{traceparent,tracestate,Replayed,outbox:time,outbox:moved-to}'::text[]
            || jsonb_strip_nulls(jsonb_build_object(
                'aggregate-type', message.aggregate_type, 'event-type', message.event_type,
                'created-at', message.headers -> 'outbox:time')))::text
            || bodies[place], getdatabaseencoding())));
        IF are_external IS NOT TRUE THEN
            body := outbox_receive_body(message.payload);
            message.body_hash := body.hash;
            message.envelope_id := body.envelope_id;
        END IF;
        messages := array_append(messages, message);
    END LOOP;

    IF discarded IS NOT NULL THEN
        PERFORM outbox_store_discards(discarded);
    END IF;

    IF cardinality(messages) + cardinality(discards) = 0 THEN
        SELECT 0, 0, 0 INTO stored, duplicates, gated;
        RETURN;
    END IF;

    -- All locks come first, so that the next statement sees what their holders have committed.
    PERFORM outbox_store_lock(messages || discards, has_sourceless, has_foreign AND NOT are_external);
    IF are_external THEN
        PERFORM outbox_store_lock_ids(messages);
    END IF;
    IF has_sourceless THEN
        messages := outbox_recall_sources(messages);
        discards := outbox_recall_sources(discards);
    END IF;

    IF cardinality(discards) > 0 THEN
        INSERT INTO outbox_absent (aggregate_id, source, outbox_id, state)
        SELECT d.aggregate_id, d.source, d.outbox_id, 'discarded' FROM unnest(discards) AS d
        ON CONFLICT DO NOTHING;
    END IF;

    -- For a single message, a verdict costs less than this shortcut.
    IF cardinality(messages) > 1 AND NOT (has_sourceless OR has_foreign) THEN
        ordinary := outbox_classify_ordinary(messages);
    END IF;
    admitted := outbox_store_admit(messages, ordinary, are_external);

    gated := 0;
    IF cardinality(admitted) > 0 THEN
        gated := outbox_store_insert(admitted);
    END IF;
    IF are_external IS NOT TRUE THEN
        gated := outbox_store_waits(messages || discards, admitted, gated);
    END IF;
    stored := cardinality(admitted) - gated;
    duplicates := cardinality(messages) - cardinality(admitted);
END
$function$;

--- function outbox_store_admit(outbox_incoming[], integer[], boolean)
CREATE OR REPLACE FUNCTION outbox_store_admit(messages outbox_incoming[], ordinary integer[], are_external boolean)
 RETURNS outbox_incoming[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    message outbox_incoming;
    verdict outbox_verdict;
    replay outbox_verdict;
    has_taken_id boolean;
    admitted outbox_incoming[] := '{}';
    recorded integer := 0;
    unused_id bigint;
BEGIN
    FOR place IN 1 .. cardinality(messages) LOOP
        message := messages[place];
        IF place = ANY (ordinary) THEN
            verdict := ('store', NULL, NULL)::outbox_verdict;
        ELSE
            -- A verdict reads the records of earlier messages.
            IF recorded < cardinality(admitted) THEN
                recorded := recorded + outbox_store_records(admitted[recorded + 1:]);
            END IF;
            IF are_external THEN
                verdict := outbox_classify_by_id(message);
            ELSIF message.kafka IS NULL OR message.source = no_source THEN
                verdict := outbox_classify(message);
            ELSE
                verdict := outbox_classify_kafka(message);
            END IF;
            CONTINUE WHEN verdict.action = 'drop';
        END IF;

        message.id := nextval(ids);
        IF message.kafka ? 'alias' THEN
            PERFORM outbox_store_alias(message, message.id);
        END IF;
        has_taken_id := false;
        IF verdict.action = 'gate' OR message.source = no_source THEN
            has_taken_id := EXISTS (
                SELECT FROM (SELECT r.source FROM outbox_received AS r
                             WHERE r.producer_id = message.producer_id OFFSET 0) AS known
                WHERE known.source = message.source);
        END IF;
        IF has_taken_id THEN
            -- A handler may deduplicate by source and id, so two stored messages never share them. Such a
            -- message is not the one that its cause header describes.
            message.headers := message.headers || jsonb_build_object(
                'outbox:id', message.producer_id || '-conflict-' || message.id);
        ELSIF message.headers ? 'outbox-cause' THEN
            replay := outbox_classify_replay(message);
            IF replay.action = 'drop' THEN
                -- The record shows `outbox reconcile` that it arrived, and drops its next delivery.
                INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id)
                VALUES (message.id, message.outbox_id, message.source, message.producer_id,
                        message.aggregate_id);
                CONTINUE;
            ELSIF replay.action = 'gate' THEN
                verdict := replay;
            END IF;
        END IF;
        IF verdict.action = 'gate' OR message.is_escaped OR message.original IS NOT NULL
            OR message.kafka ? 'omitted'
        THEN
            message := outbox_store_gate(message, verdict);
        END IF;
        admitted := array_append(admitted, message);
    END LOOP;

    IF recorded < cardinality(admitted) THEN
        recorded := recorded + outbox_store_records(admitted[recorded + 1:]);
    END IF;
    IF recorded > 0 THEN
        -- The order guard, if installed, would replace the id that was drawn last.
        unused_id := nextval(ids);
    END IF;
    RETURN admitted;
END
$function$;

--- function outbox_store_alias(outbox_incoming, bigint)
CREATE OR REPLACE FUNCTION outbox_store_alias(message outbox_incoming, id bigint)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
BEGIN
    INSERT INTO outbox_received_alias (message_id, source, producer_id)
    VALUES (id, message.kafka ->> 'source', message.kafka ->> 'alias')
    -- A test cleaner may have restarted the ids without emptying this table.
    ON CONFLICT (message_id) DO UPDATE SET source = excluded.source, producer_id = excluded.producer_id;
END
$function$;

--- function outbox_store_discards(text[])
CREATE OR REPLACE FUNCTION outbox_store_discards(event_types text[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    -- Further types are counted together, as '*'. Concurrent stores can exceed this by a few.
    max_types CONSTANT integer := 500;
    name text;
    discarded bigint;
    free_slot uuid;
BEGIN
    FOR name, discarded IN SELECT left(t.name, 200), count(*) FROM unnest(event_types) AS t (name) GROUP BY 1 LOOP
        IF NOT EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type = name) THEN
            IF (SELECT count(DISTINCT d.event_type) FROM outbox_discard AS d) >= max_types THEN
                name := '*';
            END IF;
        END IF;
        SELECT d.slot INTO free_slot FROM outbox_discard AS d WHERE d.event_type = name
        LIMIT 1 FOR NO KEY UPDATE SKIP LOCKED;
        IF FOUND THEN
            UPDATE outbox_discard AS d
            SET messages = d.messages + discarded, first_at = least(d.first_at, now()),
                last_at = greatest(d.last_at, now())
            WHERE d.event_type = name AND d.slot = free_slot;
        ELSE
            INSERT INTO outbox_discard (event_type, messages, first_at, last_at)
            VALUES (name, discarded, now(), now());
        END IF;
    END LOOP;
END
$function$;

--- function outbox_store_event(text, text, text, text, text, text)
CREATE OR REPLACE FUNCTION outbox_store_event(source text, id text, aggregate_type text, aggregate_id text, event_type text, body text)
 RETURNS bigint
 LANGUAGE plpgsql
AS $function$
<<event>>
DECLARE
    problem CONSTANT text := CASE
        WHEN num_nulls(source, id, aggregate_type, aggregate_id, event_type, body) > 0
        THEN 'an argument is NULL: provide a value for each'
        WHEN length(source) > 100 OR source COLLATE "C" !~ '^[A-Za-z0-9_.-]+$'
        THEN 'the source is invalid: name the provider with up to 100 letters, digits, _, . and -'
        -- What a missing field becomes in a template would make all events repeats of the first.
        WHEN length(id) > 128 OR btrim(id) IN ('', 'null', 'undefined', 'None', '<nil>')
        THEN 'the id is missing or too long: pass the provider''s id of the event, up to 128 characters'
        WHEN '' IN (aggregate_type, aggregate_id, event_type)
          OR greatest(length(aggregate_type), length(aggregate_id), length(event_type)) > 256
        THEN 'a type or the aggregate id is empty or too long: use 1 to 256 characters'
        WHEN octet_length(body) > 1048576
        THEN 'the body exceeds 1 MiB: store it elsewhere, and pass a reference' END;
    digest bytea;
    is_new boolean;
    message_id bigint;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'invalid_parameter_value';
    END IF;
    -- The digest leaves the body out, since a provider's retry can have a new delivery counter.
    digest := sha256(convert_to(jsonb_build_array(source, aggregate_type, event_type)::text,
                                getdatabaseencoding()));
    SELECT s.stored + s.gated > 0 INTO is_new FROM outbox_store(
        ARRAY[source], ARRAY[id], '{NULL}', ARRAY[aggregate_type], ARRAY[aggregate_id], ARRAY[event_type],
        ARRAY[body], ARRAY['{}'::jsonb], are_external => true, digests => ARRAY[digest]) AS s;

    -- An erased event has no digest, so nothing of its repeats is kept. OFFSET 0 selects the index by id.
    SELECT known.message_id INTO message_id
    FROM (SELECT r.* FROM outbox_received AS r WHERE r.producer_id = id OFFSET 0) AS known
    WHERE (known.source, known.aggregate_id, known.digest)
        = (outbox_store_event.source, outbox_store_event.aggregate_id, event.digest)
    ORDER BY known.message_id DESC LIMIT 1;
    IF is_new THEN
        UPDATE outbox_received_traits AS t SET external_hash = sha256(convert_to(body, getdatabaseencoding()))
        WHERE t.message_id = event.message_id;
        RETURN message_id;
    ELSIF message_id IS NOT NULL THEN
        PERFORM outbox_store_repeat(message_id, body);
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_store_gate(outbox_incoming, outbox_verdict)
CREATE OR REPLACE FUNCTION outbox_store_gate(message outbox_incoming, verdict outbox_verdict)
 RETURNS outbox_incoming
 LANGUAGE plpgsql
AS $function$
DECLARE
    is_too_large CONSTANT boolean := message.kafka ? 'omitted' OR message.original IS NOT NULL
        AND octet_length(message.payload::text) + octet_length(message.headers::text) > 4194304;
    reasons text := verdict.code || ': ' || verdict.detail;
BEGIN
    IF message.is_escaped THEN
        reasons := concat_ws('. ', reasons, 'EscapedContent: it has characters that this database '
            'cannot store, so they were kept as JSON escapes or Base64');
    END IF;
    IF is_too_large THEN
        message.payload := 'null';
        message.headers := jsonb_build_object(
            'outbox:body', 'invalid', 'outbox:source', message.source,
            'outbox:id', message.headers -> 'outbox:id');
        message.last_error := concat_ws('. ', format('InvalidContent: %s: replace or skip it',
            coalesce(message.kafka ->> 'omitted', 'it exceeds 4 MiB as JSON')), reasons);
    ELSE
        message.last_error := reasons || ': retry admits it, skip dismisses it';
    END IF;
    message.error_code := nullif(concat_ws(',',
        CASE WHEN is_too_large THEN 'InvalidContent' END,
        verdict.code,
        CASE WHEN message.is_escaped THEN 'EscapedContent' END), '');
    IF message.is_escaped OR is_too_large THEN
        INSERT INTO outbox_replaced (message_id, audit_id, original_payload, original_fields)
        VALUES (message.id, 0, message.original, '{}');
    END IF;
    RETURN message;
END
$function$;

--- function outbox_store_insert(outbox_incoming[])
CREATE OR REPLACE FUNCTION outbox_store_insert(messages outbox_incoming[])
 RETURNS integer
 LANGUAGE plpgsql
AS $function$
DECLARE
    gates integer := 0;
    setting text;
BEGIN
    setting := set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload, headers,
                        last_error, error_code, status, died_at, newest_at_death)
    OVERRIDING SYSTEM VALUE
    SELECT m.id, m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
           m.last_error, m.error_code, CASE WHEN m.last_error IS NULL THEN 'pending' ELSE 'dead' END,
           CASE WHEN m.last_error IS NOT NULL THEN now() END,
           CASE WHEN m.last_error IS NOT NULL THEN 0 END
    FROM unnest(messages) AS m;
    setting := set_config('outbox.guarded', '', true);
    FOR place IN 1 .. cardinality(messages) LOOP
        gates := gates + (messages[place].last_error IS NOT NULL)::integer;
    END LOOP;
    RETURN gates;
END
$function$;

--- function outbox_store_lock(outbox_incoming[], boolean, boolean)
CREATE OR REPLACE FUNCTION outbox_store_lock(messages outbox_incoming[], has_sourceless boolean, has_foreign boolean)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    is_locked boolean;
BEGIN
    -- An assignment costs less than PERFORM.
    is_locked := outbox_receive_lock(has_sourceless, has_foreign);
    INSERT INTO outbox_guard (aggregate_id)
    SELECT DISTINCT (unnest(messages)).aggregate_id COLLATE "C" ORDER BY 1
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false;
    -- Any INSERT locks the table before it draws ids, and advances the ids after a restart.
    LOCK TABLE outbox IN ROW EXCLUSIVE MODE;
    IF outbox_is_other_server('outbox_server', 'outbox') THEN
        INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
    END IF;
END
$function$;

--- function outbox_store_lock_ids(outbox_incoming[])
CREATE OR REPLACE FUNCTION outbox_store_lock_ids(messages outbox_incoming[])
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    keys CONSTANT text[] := ARRAY(
        SELECT DISTINCT format('the id %s/%s', m.source, m.producer_id) COLLATE "C"
        FROM unnest(messages) AS m ORDER BY 1);
BEGIN
    INSERT INTO outbox_guard (aggregate_id) SELECT unnest(keys) ON CONFLICT (aggregate_id) DO NOTHING;
    DELETE FROM outbox_guard AS g WHERE g.aggregate_id = ANY (keys);
END
$function$;

--- function outbox_store_records(outbox_incoming[])
CREATE OR REPLACE FUNCTION outbox_store_records(messages outbox_incoming[])
 RETURNS integer
 LANGUAGE plpgsql
AS $function$
BEGIN
    WITH traits AS (
        INSERT INTO outbox_received_traits (message_id, written_at, body_hash, type_hash, is_foreign)
        SELECT m.id, m.written_at, m.body_hash, hashtext(nullif(m.event_type, 'unknown')),
               m.outbox_id IS NULL
        FROM unnest(messages) AS m
        -- A test cleaner may have restarted the ids without emptying this table.
        ON CONFLICT (message_id) DO NOTHING
    )
    INSERT INTO outbox_received (message_id, outbox_id, source, producer_id, aggregate_id, digest)
    SELECT m.id, m.outbox_id, m.source, m.producer_id, m.aggregate_id, m.digest
    FROM unnest(messages) AS m;
    RETURN cardinality(messages);
END
$function$;

--- function outbox_store_repeat(bigint, text)
CREATE OR REPLACE FUNCTION outbox_store_repeat(original_id bigint, repeated_body text)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    -- Any further body takes the last place, so the first ones and the latest are kept.
    max_bodies CONSTANT integer := 10;
    hash CONSTANT bytea := sha256(convert_to(repeated_body, getdatabaseencoding()));
    stored_hash bytea;
    is_purged boolean;
    place integer;
BEGIN
    -- An erasure or a purge of the record waits for this transaction, and then deletes the repeat too.
    PERFORM FROM outbox_received AS r WHERE r.message_id = original_id AND r.digest IS NOT NULL FOR SHARE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT sha256(convert_to(o.payload #>> '{}', getdatabaseencoding())) INTO stored_hash
    FROM outbox AS o WHERE o.id = original_id;
    is_purged := NOT FOUND;
    -- Only an event from before schema 43 has no hash of the body that it came with.
    stored_hash := coalesce(
        (SELECT t.external_hash FROM outbox_received_traits AS t WHERE t.message_id = original_id),
        stored_hash);
    IF (hash <> stored_hash) IS NOT TRUE THEN
        RETURN;
    END IF;

    SELECT coalesce(min(p.number) FILTER (WHERE p.body_hash = hash), least(count(*) + 1, max_bodies))
    INTO place FROM outbox_repeat AS p WHERE p.message_id = original_id;
    -- No body outlives the retention of its message.
    INSERT INTO outbox_repeat AS p (message_id, number, body_hash, body)
    VALUES (original_id, place, hash, CASE WHEN NOT is_purged THEN repeated_body END)
    ON CONFLICT (message_id, number) DO UPDATE
    SET deliveries = p.deliveries + 1, last_at = now(), body_hash = excluded.body_hash, body = excluded.body;
END
$function$;

--- function outbox_store_waits(outbox_incoming[], outbox_incoming[], integer)
CREATE OR REPLACE FUNCTION outbox_store_waits(arrived outbox_incoming[], admitted outbox_incoming[], gates integer)
 RETURNS integer
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF NOT outbox_follow_links(arrived) AND gates = 0 THEN
        RETURN 0;
    END IF;

    PERFORM outbox_begin_wait(m.aggregate_id, m.source, min(m.outbox_id))
    FROM unnest(admitted) AS m WHERE m.error_code LIKE '%LateArrival%'
    GROUP BY m.aggregate_id, m.source;
    PERFORM outbox_place(w.aggregate_id) FROM outbox_wait AS w
    WHERE w.aggregate_id = ANY (ARRAY(SELECT (unnest(arrived)).aggregate_id));

    -- A late message needs no operator if it has taken its place, or is still going to.
    RETURN gates - (
        SELECT count(*) FROM unnest(admitted) AS m
        WHERE m.error_code = 'LateArrival'
          AND (EXISTS (SELECT FROM outbox_wait AS w WHERE w.aggregate_id = m.aggregate_id)
               OR (SELECT o.status FROM outbox AS o WHERE o.id = coalesce(
                       (SELECT r.message_id FROM outbox_reordered AS r WHERE r.former_id = m.id), m.id)) = 'pending'));
END
$function$;

--- function outbox_stream(text, text, text)
CREATE OR REPLACE FUNCTION outbox_stream(source text, aggregate_type text, event_type text)
 RETURNS text
 LANGUAGE sql
 IMMUTABLE
AS $function$
    SELECT left(source || ' ' || aggregate_type || ' ' || event_type, 400)
$function$;

--- function outbox_suspend_consumer(integer, text, timestamp with time zone, timestamp with time zone, text)
CREATE OR REPLACE FUNCTION outbox_suspend_consumer(consumer integer, known_key text, suspected timestamp with time zone, read_on timestamp with time zone, new_key text)
 RETURNS void
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF NOT outbox_lock_consumer(consumer, known_key, suspected, read_on) THEN
        RETURN;
    END IF;
    PERFORM outbox_fall_behind(c.inbox) FROM outbox_direct_consumer AS c WHERE c.id = consumer;
    -- now() would equal behind_since, which other debts have as their owed_at.
    UPDATE outbox_direct_consumer AS c
    SET next_key = new_key, suspected_at = coalesce(c.suspected_at, clock_timestamp())
    WHERE c.id = consumer;
END
$function$;

--- function outbox_take_over(text, text, text)
CREATE OR REPLACE FUNCTION outbox_take_over(queue_name text, operator_name text, why text)
 RETURNS bigint
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET lock_timeout TO '5s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ended_waits bigint;
BEGIN
    UPDATE outbox_identity AS i SET taken_over_queues = i.taken_over_queues || queue_name
    WHERE queue_name <> ALL (i.taken_over_queues);
    IF NOT FOUND THEN
        RETURN 0;
    END IF;

    -- A receiver that has read the former list finishes first.
    PERFORM outbox_receive_lock(has_sourceless => true, has_foreign => false);
    WITH ended AS (
        DELETE FROM outbox_absent AS a WHERE a.state = 'awaited' AND a.unread_queue = queue_name AND NOT a.is_from_run
        RETURNING a.aggregate_id
    )
    SELECT count(DISTINCT e.aggregate_id) INTO ended_waits FROM ended AS e;

    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    VALUES (coalesce(operator_name, session_user), 'abandon', 'queue', queue_name, why,
            jsonb_build_object('waiting_aggregates', ended_waits), '{"taken_over": true}');
    RETURN ended_waits;
END
$function$;

--- function outbox_test_request(text, text, text, jsonb, jsonb, text, text)
CREATE OR REPLACE FUNCTION outbox_test_request(aggregate_type text, aggregate_id text, event_type text, payload jsonb, message_headers jsonb DEFAULT '{}'::jsonb, secret text DEFAULT NULL::text, format text DEFAULT 'cloudevents'::text, OUT body text, OUT headers jsonb)
 RETURNS record
 LANGUAGE plpgsql
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    own_source CONSTANT text :=
        coalesce((SELECT i.source FROM outbox_identity AS i WHERE i.one), outbox_audited_source());
    written CONSTANT text :=
        to_char(now() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"');
    seconds CONSTANT text := floor(extract(epoch FROM clock_timestamp()));
    encoded CONSTANT text COLLATE "C" := rtrim(substring(secret FROM '^\s*whsec_(\S+)\s*$'), '=');
    binary_type CONSTANT text := message_headers ->> 'outbox-binary';
    problem text;
    producer_id text;
    row_id bigint;
    data text;
    is_json boolean := true;
    rest jsonb;
    attributes jsonb;
    name text;
    header record;
    request_id text;
    inner_key bytea;
    outer_key bytea;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_trigger AS t
                   WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox')
        AND aggregate_type <> ALL (outbox_required_types())
    THEN
        RAISE EXCEPTION 'schema % is an outbox: call outbox_test_request in the schema of the inbox, or '
            'outbox_require_apply_for with this aggregate type',
            current_schema() USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    message_headers := coalesce(message_headers, '{}');
    problem := CASE
        WHEN num_nulls(aggregate_type, aggregate_id, event_type, payload) > 0
        THEN 'a type, the aggregate id or the payload is NULL: provide a value'
        WHEN (format IN ('cloudevents', 'payload')) IS NOT TRUE
        THEN 'the format is unknown: use cloudevents or payload'
        WHEN format = 'payload' AND binary_type IS NOT NULL
        THEN 'a binary body cannot be returned as text: use the format cloudevents'
        WHEN secret IS NOT NULL AND (encoded ~ '^[A-Za-z0-9+/]+$' AND length(encoded) % 4 <> 1) IS NOT TRUE
        THEN 'the secret is malformed: pass the one of the handler, whsec_ followed by Base64'
        ELSE coalesce(
            outbox_invalid_part(aggregate_type, aggregate_id, event_type, payload, message_headers, true),
            (outbox_excess(aggregate_type, event_type, payload, message_headers, false, NULL)).problem) END;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION '%', problem USING ERRCODE = 'invalid_parameter_value';
    END IF;

    data := CASE message_headers ->> 'outbox:body' WHEN 'text' THEN payload #>> '{}' ELSE payload::text END;
    BEGIN
        PERFORM data::json;
    EXCEPTION WHEN invalid_text_representation THEN
        is_json := false;
    END;
    SELECT coalesce(jsonb_object_agg(h.key, coalesce(h.value, 'null')), '{}') INTO rest
    FROM jsonb_each_text(message_headers - 'outbox:body') AS h;

    -- As any INSERT does before it draws ids: advance them after a restart or a restore.
    INSERT INTO outbox (aggregate_id) SELECT '' WHERE false;
    producer_id := nextval(pg_get_serial_sequence('outbox', 'id'));
    -- Stored as done: no dispatcher sends it, and one that a test leaves unapplied blocks no other.
    -- So it needs no order guard, for which parallel tests would wait.
    PERFORM set_config('outbox.guarded', 'on', true);
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, status, done_at)
    VALUES (aggregate_type, aggregate_id, event_type, to_jsonb(data),
            rest || jsonb_build_object('outbox:body', 'text', 'outbox:source', 'test',
                                       'outbox:id', producer_id, 'outbox:time', written),
            'done', now())
    RETURNING id INTO row_id;
    PERFORM set_config('outbox.guarded', '', true);

    -- From here on, this follows the program's webhook. A test compares the two.
    rest := rest - 'outbox-binary';
    attributes := jsonb_build_object(
        'specversion', '1.0', 'id', producer_id, 'source', 'test', 'time', written,
        'type', event_type, 'subject', aggregate_id, 'aggregatetype', aggregate_type,
        'idempotencykey', own_source || '-' || row_id);
    headers := jsonb_build_object('idempotency-key', attributes -> 'idempotencykey');
    FOREACH name IN ARRAY ARRAY['traceparent', 'tracestate'] LOOP
        SELECT h.key, h.value INTO header FROM jsonb_each_text(rest) AS h
        WHERE lower(h.key COLLATE "C") = name AND length(h.value) <= 512
          AND h.value COLLATE "C" ~ CASE name WHEN 'tracestate' THEN '^[ -~]+$'
              ELSE '^(?!ff)[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}$' END
        ORDER BY h.key COLLATE "C" LIMIT 1;
        EXIT WHEN NOT FOUND;
        rest := rest - header.key;
        headers := headers || jsonb_build_object(name, header.value);
        attributes := attributes || jsonb_build_object(name, header.value);
    END LOOP;
    attributes := attributes || jsonb_build_object('headers', (
        SELECT concat('{', string_agg(to_json(h.key) || ':' || h.value::text, ','
                                      ORDER BY h.key COLLATE "C"), '}')
        FROM jsonb_each(rest) AS h));

    IF format = 'cloudevents' THEN
        SELECT concat('{', string_agg(to_json(a.key) || ':' || a.value::text, ','
                                      ORDER BY a.key COLLATE "C"),
                      CASE WHEN binary_type IS NOT NULL
                           THEN ',"datacontenttype":' || to_json(binary_type) || ',"data_base64":"'
                                || translate(encode(decode(data, 'base64'), 'base64'), E'\n', '') || '"'
                           WHEN is_json
                           THEN ',"datacontenttype":"application/json","data":' || data
                           ELSE ',"datacontenttype":"text/plain; charset=utf-8","data":' || to_json(data)
                      END, '}')
        INTO body FROM jsonb_each(attributes) AS a;
        headers := headers || '{"content-type": "application/cloudevents+json"}';
    ELSE
        body := data;
        SELECT headers || jsonb_object_agg('ce-' || a.key, outbox_percent_encode(a.value, ''))
               || jsonb_build_object('content-type', CASE WHEN is_json THEN 'application/json'
                                                          ELSE 'text/plain; charset=utf-8' END)
        INTO headers FROM jsonb_each_text(attributes) AS a;
    END IF;

    request_id := outbox_percent_encode(own_source, '.') || '-' || row_id;
    headers := headers || jsonb_build_object('webhook-id', request_id, 'webhook-timestamp', seconds);
    IF secret IS NOT NULL THEN
        -- HMAC-SHA256 (RFC 2104), since pgcrypto may not be installed.
        inner_key := decode(rpad(encoded, (length(encoded) + 3) / 4 * 4, '='), 'base64');
        IF length(inner_key) > 64 THEN
            inner_key := sha256(inner_key);
        END IF;
        inner_key := inner_key || decode(repeat('00', 64 - length(inner_key)), 'hex');
        outer_key := inner_key;
        FOR place IN 0..63 LOOP
            inner_key := set_byte(inner_key, place, get_byte(inner_key, place) # 54);
            outer_key := set_byte(outer_key, place, get_byte(outer_key, place) # 92);
        END LOOP;
        headers := headers || jsonb_build_object('webhook-signature', 'v1,' || encode(sha256(
            outer_key || sha256(inner_key || convert_to(concat_ws('.', request_id, seconds, body), 'UTF8'))
        ), 'base64'));
    END IF;
END
$function$;

--- function outbox_truncate()
CREATE OR REPLACE FUNCTION outbox_truncate()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    ids CONSTANT regclass := pg_get_serial_sequence('outbox', 'id');
    used bigint;
BEGIN
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('outbox.used', coalesce(pg_sequence_last_value(ids)::text, ''), true);
        RETURN NULL;
    END IF;
    used := nullif(current_setting('outbox.used'), '');
    IF used > coalesce(pg_sequence_last_value(ids), 0) THEN
        PERFORM setval(ids, used);
        RAISE WARNING 'message ids continue from %: SQS and consumers drop messages whose ids they have seen', used + 1
            USING HINT = 'Where nothing was ever sent, as in a test, ALTER TABLE outbox ALTER COLUMN id RESTART begins at 1.';
    END IF;
    RETURN NULL;
END
$function$;

--- function outbox_unapplied(bigint[])
CREATE OR REPLACE FUNCTION outbox_unapplied(ids bigint[])
 RETURNS bigint[]
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    IF (SELECT max(a.message_id) FROM outbox_applied AS a) IS NULL THEN
        RETURN NULL;
    ELSIF outbox_required_types() <> '{}' THEN
        -- See outbox_effects. This spares it every message that went to another destination.
        RETURN '{}';
    END IF;
    RETURN ARRAY(
        SELECT e.message_id
        -- Nearly all have a record and no response. Leaving them out here is several times faster.
        FROM outbox_effects(ARRAY(
            SELECT m.id
            FROM (SELECT unnest(ids)
                  EXCEPT SELECT a.message_id FROM outbox_applied AS a WHERE a.message_id = ANY (ids)
                  UNION SELECT s.message_id FROM outbox_response AS s WHERE s.message_id = ANY (ids)) AS m (id)
            ORDER BY array_position(ids, m.id)
        )) AS e
        WHERE e.effect IN ('unapplied', 'refused')
          AND (SELECT o.status FROM outbox AS o WHERE o.id = e.message_id) = 'done');
END
$function$;

--- function outbox_unhandled_among(bigint[])
CREATE OR REPLACE FUNCTION outbox_unhandled_among(ids bigint[])
 RETURNS bigint[]
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    RETURN ARRAY(SELECT u.message_id FROM outbox_unhandled AS u WHERE u.message_id = ANY (ids));
END
$function$;

--- function outbox_unordered()
CREATE OR REPLACE FUNCTION outbox_unordered()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
BEGIN
    IF right(NEW.aggregate_id, length(NEW.id::text) + 1) <> '#' || NEW.id THEN
        NEW.aggregate_id := NEW.aggregate_id || '#' || NEW.id;
    END IF;
    RETURN NEW;
END
$function$;

--- function outbox_unpurgeable(bigint[])
CREATE OR REPLACE FUNCTION outbox_unpurgeable(ids bigint[])
 RETURNS bigint[]
 LANGUAGE plpgsql
AS $function$
DECLARE
    kept bigint[];
BEGIN
    IF pg_relation_size('outbox_received') > 0 THEN
        kept := outbox_unapplied(ids);
    END IF;
    IF pg_relation_size('outbox_unhandled') > 0 THEN
        kept := kept || outbox_unhandled_among(ids);
    END IF;
    IF EXISTS (SELECT FROM outbox_direct_consumer AS c WHERE c.behind_since IS NOT NULL) THEN
        kept := kept || ARRAY(SELECT DISTINCT o.message_id FROM outbox_owed(ids) AS o);
    END IF;
    RETURN kept;
END
$function$;

--- function outbox_unskip(bigint, text, text)
CREATE OR REPLACE FUNCTION outbox_unskip(wanted bigint, operator_name text, why text, OUT obstacle text, OUT copy_id bigint, OUT is_gate boolean)
 RETURNS record
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '5s'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    m outbox;
    gate record;
BEGIN
    SELECT * INTO m FROM outbox AS o WHERE o.id = wanted FOR UPDATE;
    -- A handler that had the message when it was skipped can still commit.
    IF m.skip_reason IS NOT NULL AND m.lease_version > 0 THEN
        PERFORM pg_advisory_xact_lock(outbox_apply_lock(m.aggregate_id));
    END IF;
    obstacle := outbox_unskip_obstacle(wanted);
    IF obstacle IS NOT NULL THEN
        RETURN;
    END IF;
    copy_id := outbox_append_copy(m, wanted);

    IF m.lease_version = 0 AND m.last_error IS NOT NULL THEN
        SELECT m.error_code AS code, m.last_error AS error INTO gate;
    ELSE
        -- OFFSET 0 selects the index by id.
        SELECT 'ConflictingId' AS code,
               format('ConflictingId: message %s has the same producer''s id as the skipped message %s; '
                      'compare the two: retry admits it, skip dismisses it', other.message_id, wanted) AS error
        INTO gate
        FROM outbox_received AS own CROSS JOIN LATERAL (
            SELECT r.* FROM outbox_received AS r WHERE r.producer_id = own.producer_id OFFSET 0) AS other
        WHERE own.message_id = wanted AND other.message_id <> wanted AND other.source = own.source
        ORDER BY other.message_id LIMIT 1;
    END IF;
    is_gate := gate.error IS NOT NULL;
    IF is_gate THEN
        UPDATE outbox AS o
        SET status = 'dead', died_at = now(), newest_at_death = 0, error_code = gate.code, last_error = gate.error
        WHERE o.id = copy_id AND o.status = 'pending' AND o.lease_version = 0
        RETURNING o.id INTO STRICT copy_id;
    END IF;

    UPDATE outbox AS o SET skip_reason = format('unskipped as message %s', copy_id)
    WHERE o.id = wanted AND o.status = 'done' AND o.lease_version = m.lease_version
    RETURNING o.id INTO STRICT wanted;
    DELETE FROM outbox_unhandled AS u WHERE u.message_id = wanted;
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    VALUES (operator_name, 'unskip', 'message', wanted::text, m.aggregate_id, why,
            jsonb_build_object('status', m.status, 'attempts', m.attempts, 'skip_reason', m.skip_reason),
            jsonb_build_object('status', m.status, 'copy_id', copy_id));
END
$function$;

--- function outbox_unskip_obstacle(bigint)
CREATE OR REPLACE FUNCTION outbox_unskip_obstacle(wanted bigint)
 RETURNS text
 LANGUAGE plpgsql
 STABLE SECURITY DEFINER
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    m record;
BEGIN
    SELECT o.skip_reason, o.size_bytes, o.headers ->> 'outbox:body' AS body INTO m
    FROM outbox AS o WHERE o.id = wanted;
    RETURN CASE
        WHEN NOT FOUND THEN 'purged'
        WHEN m.skip_reason IS NULL THEN 'not_skipped'
        WHEN NOT EXISTS (SELECT FROM outbox_received AS r WHERE r.message_id = wanted AND r.outbox_id IS NULL)
        THEN 'of_an_outbox'
        WHEN EXISTS (SELECT FROM outbox_audit AS a
                     WHERE a.kind = 'message' AND a.name = wanted::text AND a.after ? 'copy_id')
        THEN 'copied'
        WHEN EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted) THEN 'applied'
        WHEN m.body IN ('erased', 'invalid') OR m.size_bytes > 4194000 THEN 'no_contents' END;
END
$function$;

--- function outbox_update_key(bigint)
CREATE OR REPLACE FUNCTION outbox_update_key(wanted bigint)
 RETURNS void
 LANGUAGE plpgsql
AS $function$
DECLARE
    audited record;
    kept record;
BEGIN
    -- With the lock, the next statements see every earlier action on this message.
    PERFORM FROM outbox AS o WHERE o.id = wanted FOR UPDATE;

    SELECT count(*) FILTER (WHERE a.action IN ('retry', 'replace')) AS revisions,
           count(*) FILTER (WHERE a.action = 'reapply') AS reapplications
    INTO audited FROM outbox_audit AS a WHERE a.kind = 'message' AND a.name = wanted::text;

    SELECT r.former_id, r.key_revision INTO kept FROM outbox_reordered AS r
    WHERE r.message_id = wanted AND r.key_revision IS NOT NULL AND audited.revisions = 0;

    UPDATE outbox AS o
    SET key_id = kept.former_id,
        revision = coalesce(kept.key_revision, audited.revisions),
        reapplications = audited.reapplications
    WHERE o.id = wanted;
END
$function$;

--- function outbox_wake()
CREATE OR REPLACE FUNCTION outbox_wake()
 RETURNS trigger
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
BEGIN
    PERFORM setval('outbox_sleep', 1, false);
    -- PREPARE TRANSACTION fails after a NOTIFY. If the server allows two-phase commit, notify only
    -- while a dispatcher listens. Each listener holds this advisory lock.
    IF current_setting('max_prepared_transactions') <> '0' THEN
        PERFORM FROM pg_locks AS l
        JOIN pg_database AS d ON d.oid = l.database AND d.datname = current_database()
        WHERE l.locktype = 'advisory' AND l.classid = 1868722040 AND l.objid = TG_RELID;
        IF NOT FOUND THEN
            RETURN NULL;
        END IF;
    END IF;
    PERFORM pg_notify('outbox_enqueued_' || TG_RELID::text, '');
    RETURN NULL;
END
$function$;

--- function outbox_with_cause(jsonb, text)
CREATE OR REPLACE FUNCTION outbox_with_cause(headers jsonb, cause text)
 RETURNS jsonb
 LANGUAGE plpgsql
 IMMUTABLE
AS $function$
BEGIN
    IF cause IS NULL OR jsonb_typeof(headers) IS DISTINCT FROM 'object' THEN
        RETURN headers;
    ELSIF headers <> '{}' THEN
        IF (SELECT count(*) >= 7 FROM jsonb_object_keys(headers - 'outbox-cause') AS h (name)
            WHERE NOT starts_with(h.name, 'outbox:')
              AND lower(h.name COLLATE "C") NOT IN ('traceparent', 'tracestate'))
        THEN
            RETURN headers;
        END IF;
    END IF;
    RETURN headers || jsonb_build_object('outbox-cause', cause);
END
$function$;

--- function outbox_write_watermark(text, text, timestamp with time zone, text)
CREATE OR REPLACE FUNCTION outbox_write_watermark(watermark_id text, server_key text, sent_before timestamp with time zone, tracking text)
 RETURNS boolean
 LANGUAGE plpgsql
 SECURITY DEFINER
 SET search_path TO :"schema", 'pg_temp'
AS $function$
DECLARE
    subscribed CONSTANT text[] := ARRAY(SELECT s.event_type FROM outbox_subscription AS s ORDER BY 1);
BEGIN
    IF server_key IS DISTINCT FROM outbox_inbox_key() THEN
        RETURN false;
    ELSIF tracking = 'pauses' THEN
        UPDATE outbox_watermark AS w SET written_at = sent_before WHERE w.id = watermark_id;
        RETURN true;
    END IF;
    -- The producer notes the watermark, and would take an older one after a crash for a loss.
    IF current_setting('synchronous_commit') = 'off' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    INSERT INTO outbox_watermark AS w (id, tracked_since, complete_until, written_at, event_types)
    VALUES (watermark_id, sent_before, sent_before, sent_before, subscribed)
    ON CONFLICT (id) DO UPDATE
    SET tracked_since = CASE WHEN tracking = 'begins' OR w.event_types <> subscribed OR w.approved_key IS NOT NULL
                             THEN sent_before ELSE w.tracked_since END,
        complete_until = greatest(w.complete_until, sent_before),
        written_at = sent_before, event_types = subscribed, approved_key = NULL;
    RETURN true;
END
$function$;

--- function outbox_enqueue_bytes(text, text, text, bytea, text, text, timestamp with time zone, boolean)
CREATE OR REPLACE FUNCTION outbox_enqueue_bytes(aggregate_type text, aggregate_id text, event_type text, body bytea, content_type text DEFAULT 'application/octet-stream'::text, headers text DEFAULT '{}'::text, available_at timestamp with time zone DEFAULT now(), ordered boolean DEFAULT true)
 RETURNS bigint
 LANGUAGE sql
RETURN outbox_enqueue(aggregate_type, aggregate_id, event_type, to_jsonb(CASE WHEN (body = '\x'::bytea) THEN '
'::text ELSE translate(encode(body, 'base64'::text), '
'::text, ''::text) END), ((headers)::jsonb || jsonb_build_object('outbox:body', 'text', 'outbox-binary', COALESCE(content_type, ''::text))), available_at, ordered);

--- function outbox_enqueue_text(text, text, text, text, text, timestamp with time zone, boolean)
CREATE OR REPLACE FUNCTION outbox_enqueue_text(aggregate_type text, aggregate_id text, event_type text, payload text, headers text DEFAULT '{}'::text, available_at timestamp with time zone DEFAULT now(), ordered boolean DEFAULT true)
 RETURNS bigint
 LANGUAGE sql
RETURN outbox_enqueue(aggregate_type, aggregate_id, event_type, (payload)::jsonb, (headers)::jsonb, available_at, ordered);

--- trigger outbox_delete_dependents on outbox
CREATE OR REPLACE TRIGGER outbox_delete_dependents AFTER DELETE ON outbox REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_delete_dependents();

--- trigger outbox_guard on outbox
CREATE OR REPLACE TRIGGER outbox_guard BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (new.ordered AND current_setting('outbox.guarded'::text, true) IS DISTINCT FROM 'on'::text)
    EXECUTE FUNCTION outbox_guard_insert();

--- trigger outbox_inbox on outbox (optional)
CREATE OR REPLACE TRIGGER outbox_inbox BEFORE INSERT OR UPDATE OF headers ON outbox
    FOR EACH ROW WHEN (NOT new.headers ?& '{outbox:source,outbox:id,outbox:time}'::text[])
    EXECUTE FUNCTION outbox_keep_identity();

--- trigger outbox_keep_schedule on outbox
CREATE OR REPLACE TRIGGER outbox_keep_schedule BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (new.available_at > new.created_at)
    EXECUTE FUNCTION outbox_keep_schedule();

--- trigger outbox_other_server on outbox
CREATE OR REPLACE TRIGGER outbox_other_server BEFORE INSERT ON outbox
    FOR EACH STATEMENT WHEN (outbox_is_other_server('outbox_server'::regclass, 'outbox'::regclass))
    EXECUTE FUNCTION outbox_other_server();

--- trigger outbox_protect_gate on outbox
CREATE OR REPLACE TRIGGER outbox_protect_gate AFTER UPDATE OF status ON outbox
    FOR EACH ROW WHEN (old.status = 'dead'::text AND new.status <> 'dead'::text AND NOT has_column_privilege('outbox'::regclass::oid, 'skip_reason'::text, 'UPDATE'::text))
    EXECUTE FUNCTION outbox_protect_gate();

--- trigger outbox_record_cause on outbox
CREATE OR REPLACE TRIGGER outbox_record_cause BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (current_setting('outbox.cause'::text, true) <> ''::text)
    EXECUTE FUNCTION outbox_record_cause();

--- trigger outbox_record_failure on outbox
CREATE OR REPLACE TRIGGER outbox_record_failure AFTER UPDATE OF last_error, done_at, died_at ON outbox
    FOR EACH ROW WHEN (old.last_error IS NOT NULL OR new.last_error IS NOT NULL)
    EXECUTE FUNCTION outbox_record_failure();

--- trigger outbox_record_purge on outbox
CREATE OR REPLACE TRIGGER outbox_record_purge AFTER DELETE ON outbox REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_record_purge();

--- trigger outbox_reopen_insert on outbox
CREATE OR REPLACE TRIGGER outbox_reopen_insert AFTER INSERT ON outbox
    FOR EACH ROW WHEN (new.id < pg_sequence_last_value('outbox_horizon'::regclass))
    EXECUTE FUNCTION outbox_reopen();

--- trigger outbox_reopen_update on outbox
CREATE OR REPLACE TRIGGER outbox_reopen_update AFTER UPDATE OF aggregate_id, done_at ON outbox
    FOR EACH ROW WHEN (old.done_at IS NOT NULL AND new.done_at IS NULL OR old.aggregate_id <> new.aggregate_id)
    EXECUTE FUNCTION outbox_reopen();

--- trigger outbox_require_apply on outbox (optional)
CREATE OR REPLACE TRIGGER outbox_require_apply BEFORE UPDATE OF status ON outbox
    FOR EACH ROW WHEN (new.status = 'done'::text AND old.status <> 'done'::text AND new.skip_reason IS NULL)
    EXECUTE FUNCTION outbox_require_apply();

--- trigger outbox_truncate_after on outbox
CREATE OR REPLACE TRIGGER outbox_truncate_after AFTER TRUNCATE ON outbox
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_truncate();

--- trigger outbox_truncate_before on outbox
CREATE OR REPLACE TRIGGER outbox_truncate_before BEFORE TRUNCATE ON outbox
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_truncate();

--- trigger outbox_truncate_dependents on outbox
CREATE OR REPLACE TRIGGER outbox_truncate_dependents AFTER TRUNCATE ON outbox
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_delete_dependents();

--- trigger outbox_unordered on outbox
CREATE OR REPLACE TRIGGER outbox_unordered BEFORE INSERT ON outbox
    FOR EACH ROW WHEN (NOT new.ordered)
    EXECUTE FUNCTION outbox_unordered();

--- trigger outbox_wake on outbox
CREATE OR REPLACE TRIGGER outbox_wake AFTER INSERT ON outbox
    FOR EACH STATEMENT WHEN (pg_sequence_last_value('outbox_sleep'::regclass) IS NOT NULL)
    EXECUTE FUNCTION outbox_wake();

--- trigger outbox_protect_group on outbox_applied
DROP TRIGGER IF EXISTS outbox_protect_group ON outbox_applied;
CREATE CONSTRAINT TRIGGER outbox_protect_group AFTER UPDATE OF transaction_id ON outbox_applied DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (current_setting('outbox.group'::text, true) = 'on'::text)
    EXECUTE FUNCTION outbox_protect_group();

--- trigger outbox_audit_advance_ids on outbox_audit
CREATE OR REPLACE TRIGGER outbox_audit_advance_ids BEFORE INSERT ON outbox_audit
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_audit_advance_ids();

--- trigger outbox_audit_is_kept on outbox_audit
CREATE OR REPLACE TRIGGER outbox_audit_is_kept BEFORE DELETE OR TRUNCATE ON outbox_audit
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_audit_is_kept();

--- trigger outbox_audit_is_unchanged on outbox_audit
CREATE OR REPLACE TRIGGER outbox_audit_is_unchanged BEFORE UPDATE ON outbox_audit
    FOR EACH ROW WHEN (to_jsonb(new.*) <> (to_jsonb(old.*) #- '{before,last_error}'::text[]))
    EXECUTE FUNCTION outbox_audit_is_kept();

--- trigger outbox_audit_keeps_source on outbox_audit
CREATE OR REPLACE TRIGGER outbox_audit_keeps_source AFTER DELETE OR TRUNCATE ON outbox_audit
    FOR EACH STATEMENT
    EXECUTE FUNCTION outbox_audit_is_kept();

--- trigger outbox_audit_updates_key on outbox_audit
CREATE OR REPLACE TRIGGER outbox_audit_updates_key AFTER INSERT ON outbox_audit
    FOR EACH ROW WHEN (new.kind = 'message'::text AND (new.action = ANY (ARRAY['retry'::text, 'replace'::text, 'reapply'::text])))
    EXECUTE FUNCTION outbox_audit_updates_key();

--- trigger outbox_note_skip on outbox_audit
CREATE OR REPLACE TRIGGER outbox_note_skip AFTER INSERT ON outbox_audit
    FOR EACH ROW WHEN (new.kind = 'message'::text AND new.action = 'skip'::text)
    EXECUTE FUNCTION outbox_note_skip();

--- trigger outbox_record_routes on outbox_destination
CREATE OR REPLACE TRIGGER outbox_record_routes AFTER INSERT OR UPDATE OF routes ON outbox_destination
    FOR EACH ROW WHEN (new.kind = 'dispatcher'::text AND new.reported_at = now())
    EXECUTE FUNCTION outbox_record_routes();

--- trigger outbox_new_message_insert on outbox_new_message
CREATE OR REPLACE TRIGGER outbox_new_message_insert INSTEAD OF INSERT ON outbox_new_message
    FOR EACH ROW
    EXECUTE FUNCTION outbox_new_message_insert();

--- trigger outbox_forget_traits on outbox_received
CREATE OR REPLACE TRIGGER outbox_forget_traits AFTER DELETE OR UPDATE OF digest ON outbox_received
    FOR EACH ROW
    EXECUTE FUNCTION outbox_forget_traits();

--- revoke EXECUTE on outbox_accept_server(integer, text, timestamp with time zone, timestamp with time zone, text, timestamp with time zone, jsonb, text)
REVOKE EXECUTE ON FUNCTION outbox_accept_server(integer, text, timestamp with time zone, timestamp with time zone, text, timestamp with time zone, jsonb, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_add_consumer(text, text[], timestamp with time zone, text, text)
REVOKE EXECUTE ON FUNCTION outbox_add_consumer(text, text[], timestamp with time zone, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_add_debts(integer, timestamp with time zone, bigint[])
REVOKE EXECUTE ON FUNCTION outbox_add_debts(integer, timestamp with time zone, bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_admit(text, text[])
REVOKE EXECUTE ON FUNCTION outbox_admit(text, text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_admit_service(text, text[], boolean)
REVOKE EXECUTE ON FUNCTION outbox_admit_service(text, text[], boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_adopt_is_new(text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_adopt_is_new(text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_adopt_lock(text[])
REVOKE EXECUTE ON FUNCTION outbox_adopt_lock(text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_adopt_map(regclass, text, text[])
REVOKE EXECUTE ON FUNCTION outbox_adopt_map(regclass, text, text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_adopt_row(regclass, text, text[])
REVOKE EXECUTE ON FUNCTION outbox_adopt_row(regclass, text, text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_advance_ids(boolean, bigint)
REVOKE EXECUTE ON FUNCTION outbox_advance_ids(boolean, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_advance_positions(jsonb)
REVOKE EXECUTE ON FUNCTION outbox_advance_positions(jsonb) FROM PUBLIC;

--- revoke EXECUTE on outbox_aggregate_is_owed(text)
REVOKE EXECUTE ON FUNCTION outbox_aggregate_is_owed(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_append_copy(outbox, bigint)
REVOKE EXECUTE ON FUNCTION outbox_append_copy(outbox, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply(text)
REVOKE EXECUTE ON FUNCTION outbox_apply(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_admits_late(bigint)
REVOKE EXECUTE ON FUNCTION outbox_apply_admits_late(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_again(bigint[], bigint[], text, text)
REVOKE EXECUTE ON FUNCTION outbox_apply_again(bigint[], bigint[], text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_call(bigint, bigint)
REVOKE EXECUTE ON FUNCTION outbox_apply_call(bigint, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_cause(text, text, jsonb, integer)
REVOKE EXECUTE ON FUNCTION outbox_apply_cause(text, text, jsonb, integer) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_check_predecessor(bigint, bigint)
REVOKE EXECUTE ON FUNCTION outbox_apply_check_predecessor(bigint, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_check_wrapper(bigint, text)
REVOKE EXECUTE ON FUNCTION outbox_apply_check_wrapper(bigint, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_duplicate(bigint, integer, text[])
REVOKE EXECUTE ON FUNCTION outbox_apply_duplicate(bigint, integer, text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_group(text, bigint[], text[])
REVOKE EXECUTE ON FUNCTION outbox_apply_group(text, bigint[], text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_lock(text)
REVOKE EXECUTE ON FUNCTION outbox_apply_lock(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_lost_source(text)
REVOKE EXECUTE ON FUNCTION outbox_apply_lost_source(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_moved(bigint, integer)
REVOKE EXECUTE ON FUNCTION outbox_apply_moved(bigint, integer) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_reject(bigint, text)
REVOKE EXECUTE ON FUNCTION outbox_apply_reject(bigint, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_reject_key(text, text)
REVOKE EXECUTE ON FUNCTION outbox_apply_reject_key(text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_take_back(bigint[], bigint[])
REVOKE EXECUTE ON FUNCTION outbox_apply_take_back(bigint[], bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_apply_wait(bigint, bigint)
REVOKE EXECUTE ON FUNCTION outbox_apply_wait(bigint, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_approve_watermark(text)
REVOKE EXECUTE ON FUNCTION outbox_approve_watermark(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_audit_advance_ids()
REVOKE EXECUTE ON FUNCTION outbox_audit_advance_ids() FROM PUBLIC;

--- revoke EXECUTE on outbox_audit_is_kept()
REVOKE EXECUTE ON FUNCTION outbox_audit_is_kept() FROM PUBLIC;

--- revoke EXECUTE on outbox_audit_updates_key()
REVOKE EXECUTE ON FUNCTION outbox_audit_updates_key() FROM PUBLIC;

--- grant EXECUTE on outbox_audited_source()
GRANT EXECUTE ON FUNCTION outbox_audited_source() TO PUBLIC;

--- revoke EXECUTE on outbox_await_restore(integer, text, timestamp with time zone, timestamp with time zone, text)
REVOKE EXECUTE ON FUNCTION outbox_await_restore(integer, text, timestamp with time zone, timestamp with time zone, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_backfilled_from(integer, timestamp with time zone, timestamp with time zone)
REVOKE EXECUTE ON FUNCTION outbox_backfilled_from(integer, timestamp with time zone, timestamp with time zone) FROM PUBLIC;

--- revoke EXECUTE on outbox_begin_call(bigint, bigint, boolean, interval)
REVOKE EXECUTE ON FUNCTION outbox_begin_call(bigint, bigint, boolean, interval) FROM PUBLIC;

--- revoke EXECUTE on outbox_begin_restore(timestamp with time zone, interval)
REVOKE EXECUTE ON FUNCTION outbox_begin_restore(timestamp with time zone, interval) FROM PUBLIC;

--- revoke EXECUTE on outbox_begin_wait(text, text, bigint)
REVOKE EXECUTE ON FUNCTION outbox_begin_wait(text, text, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_called_at(bigint, boolean)
REVOKE EXECUTE ON FUNCTION outbox_called_at(bigint, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_check_reader()
REVOKE EXECUTE ON FUNCTION outbox_check_reader() FROM PUBLIC;

--- grant EXECUTE on outbox_check_row(bigint, text, text, text, jsonb, integer, text, integer, text, text, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone)
GRANT EXECUTE ON FUNCTION outbox_check_row(bigint, text, text, text, jsonb, integer, text, integer, text, text, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone) TO PUBLIC;

--- revoke EXECUTE on outbox_classify(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_classify(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_classify_by_age(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_classify_by_age(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_classify_by_body(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_classify_by_body(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_classify_by_id(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_classify_by_id(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_classify_by_order(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_classify_by_order(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_classify_kafka(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_classify_kafka(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_classify_ordinary(outbox_incoming[])
REVOKE EXECUTE ON FUNCTION outbox_classify_ordinary(outbox_incoming[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_classify_replay(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_classify_replay(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_compare(bigint[], bigint[], text[])
REVOKE EXECUTE ON FUNCTION outbox_compare(bigint[], bigint[], text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_compare_done(bigint)
REVOKE EXECUTE ON FUNCTION outbox_compare_done(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_complete_rename(integer)
REVOKE EXECUTE ON FUNCTION outbox_complete_rename(integer) FROM PUBLIC;

--- revoke EXECUTE on outbox_confirm_original(text, text, interval)
REVOKE EXECUTE ON FUNCTION outbox_confirm_original(text, text, interval) FROM PUBLIC;

--- revoke EXECUTE on outbox_decide_call(bigint[], bigint[], text, text, text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_decide_call(bigint[], bigint[], text, text, text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_declare_handled_types(text[], text[], text[])
REVOKE EXECUTE ON FUNCTION outbox_declare_handled_types(text[], text[], text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_declare_remote_types(text[], text[])
REVOKE EXECUTE ON FUNCTION outbox_declare_remote_types(text[], text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_delete_dependents()
REVOKE EXECUTE ON FUNCTION outbox_delete_dependents() FROM PUBLIC;

--- grant EXECUTE on outbox_discarded_among(text[])
GRANT EXECUTE ON FUNCTION outbox_discarded_among(text[]) TO PUBLIC;

--- grant EXECUTE on outbox_due_at(timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone)
GRANT EXECUTE ON FUNCTION outbox_due_at(timestamp with time zone, timestamp with time zone, timestamp with time zone, timestamp with time zone) TO PUBLIC;

--- revoke EXECUTE on outbox_effects(bigint[])
REVOKE EXECUTE ON FUNCTION outbox_effects(bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_end_call(bigint, bigint, boolean, text, text)
REVOKE EXECUTE ON FUNCTION outbox_end_call(bigint, bigint, boolean, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_end_catch_up(integer)
REVOKE EXECUTE ON FUNCTION outbox_end_catch_up(integer) FROM PUBLIC;

--- revoke EXECUTE on outbox_end_restore(timestamp with time zone)
REVOKE EXECUTE ON FUNCTION outbox_end_restore(timestamp with time zone) FROM PUBLIC;

--- revoke EXECUTE on outbox_enqueue(text, text, text, jsonb, jsonb, timestamp with time zone, boolean)
REVOKE EXECUTE ON FUNCTION outbox_enqueue(text, text, text, jsonb, jsonb, timestamp with time zone, boolean) FROM PUBLIC;

--- grant EXECUTE on outbox_enqueue_bytes(text, text, text, bytea, text, text, timestamp with time zone, boolean)
GRANT EXECUTE ON FUNCTION outbox_enqueue_bytes(text, text, text, bytea, text, text, timestamp with time zone, boolean) TO PUBLIC;

--- revoke EXECUTE on outbox_enqueue_or_gate(text, text, text, text, text, timestamp with time zone, boolean, boolean, text)
REVOKE EXECUTE ON FUNCTION outbox_enqueue_or_gate(text, text, text, text, text, timestamp with time zone, boolean, boolean, text) FROM PUBLIC;

--- grant EXECUTE on outbox_enqueue_text(text, text, text, text, text, timestamp with time zone, boolean)
GRANT EXECUTE ON FUNCTION outbox_enqueue_text(text, text, text, text, text, timestamp with time zone, boolean) TO PUBLIC;

--- revoke EXECUTE on outbox_erase(bigint[], text, text)
REVOKE EXECUTE ON FUNCTION outbox_erase(bigint[], text, text) FROM PUBLIC;

--- grant EXECUTE on outbox_excess(text, text, jsonb, jsonb, boolean, text)
GRANT EXECUTE ON FUNCTION outbox_excess(text, text, jsonb, jsonb, boolean, text) TO PUBLIC;

--- revoke EXECUTE on outbox_exclude(text, text[], bigint[])
REVOKE EXECUTE ON FUNCTION outbox_exclude(text, text[], bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_expected_since(outbox_incoming, text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_expected_since(outbox_incoming, text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_failed_tries(bigint)
REVOKE EXECUTE ON FUNCTION outbox_failed_tries(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_fall_behind(text)
REVOKE EXECUTE ON FUNCTION outbox_fall_behind(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_follow_links(outbox_incoming[])
REVOKE EXECUTE ON FUNCTION outbox_follow_links(outbox_incoming[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_forget_routes(integer, text[], text, text)
REVOKE EXECUTE ON FUNCTION outbox_forget_routes(integer, text[], text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_forget_traits()
REVOKE EXECUTE ON FUNCTION outbox_forget_traits() FROM PUBLIC;

--- revoke EXECUTE on outbox_guard_in_time(text)
REVOKE EXECUTE ON FUNCTION outbox_guard_in_time(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_guard_insert()
REVOKE EXECUTE ON FUNCTION outbox_guard_insert() FROM PUBLIC;

--- revoke EXECUTE on outbox_had_link_digested(outbox_incoming, outbox_received)
REVOKE EXECUTE ON FUNCTION outbox_had_link_digested(outbox_incoming, outbox_received) FROM PUBLIC;

--- revoke EXECUTE on outbox_has_arrival(timestamp with time zone)
REVOKE EXECUTE ON FUNCTION outbox_has_arrival(timestamp with time zone) FROM PUBLIC;

--- grant EXECUTE on outbox_held_routes(jsonb)
GRANT EXECUTE ON FUNCTION outbox_held_routes(jsonb) TO PUBLIC;

--- grant SELECT on outbox_horizon
GRANT SELECT ON outbox_horizon TO PUBLIC;

--- grant SELECT on outbox_identity
GRANT SELECT ON outbox_identity TO PUBLIC;

--- grant EXECUTE on outbox_inbox_is_held(text)
GRANT EXECUTE ON FUNCTION outbox_inbox_is_held(text) TO PUBLIC;

--- revoke EXECUTE on outbox_inbox_key()
REVOKE EXECUTE ON FUNCTION outbox_inbox_key() FROM PUBLIC;

--- revoke EXECUTE on outbox_intact_since()
REVOKE EXECUTE ON FUNCTION outbox_intact_since() FROM PUBLIC;

--- grant EXECUTE on outbox_invalid_part(text, text, text, jsonb, jsonb, boolean)
GRANT EXECUTE ON FUNCTION outbox_invalid_part(text, text, text, jsonb, jsonb, boolean) TO PUBLIC;

--- revoke EXECUTE on outbox_is_behind_move(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_is_behind_move(outbox_incoming) FROM PUBLIC;

--- grant EXECUTE on outbox_is_other_server(regclass, regclass)
GRANT EXECUTE ON FUNCTION outbox_is_other_server(regclass, regclass) TO PUBLIC;

--- revoke EXECUTE on outbox_is_untried(bigint)
REVOKE EXECUTE ON FUNCTION outbox_is_untried(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_keep_identity()
REVOKE EXECUTE ON FUNCTION outbox_keep_identity() FROM PUBLIC;

--- revoke EXECUTE on outbox_keep_schedule()
REVOKE EXECUTE ON FUNCTION outbox_keep_schedule() FROM PUBLIC;

--- revoke EXECUTE on outbox_knows_order(text, bigint[])
REVOKE EXECUTE ON FUNCTION outbox_knows_order(text, bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_lacking(text, text[], text[], bigint[])
REVOKE EXECUTE ON FUNCTION outbox_lacking(text, text[], text[], bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_lacks_predecessor(outbox_incoming)
REVOKE EXECUTE ON FUNCTION outbox_lacks_predecessor(outbox_incoming) FROM PUBLIC;

--- revoke EXECUTE on outbox_last_tried(text, text, bigint)
REVOKE EXECUTE ON FUNCTION outbox_last_tried(text, text, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_lease_schedule(text, text, bigint, interval)
REVOKE EXECUTE ON FUNCTION outbox_lease_schedule(text, text, bigint, interval) FROM PUBLIC;

--- revoke EXECUTE on outbox_leave_out(text, text, text[], bigint[], text[])
REVOKE EXECUTE ON FUNCTION outbox_leave_out(text, text, text[], bigint[], text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_leave_route(integer, text)
REVOKE EXECUTE ON FUNCTION outbox_leave_route(integer, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_list_debts(integer, integer)
REVOKE EXECUTE ON FUNCTION outbox_list_debts(integer, integer) FROM PUBLIC;

--- grant EXECUTE on outbox_location()
GRANT EXECUTE ON FUNCTION outbox_location() TO PUBLIC;

--- revoke EXECUTE on outbox_lock_aggregates(text[])
REVOKE EXECUTE ON FUNCTION outbox_lock_aggregates(text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_lock_call(bigint, bigint, boolean)
REVOKE EXECUTE ON FUNCTION outbox_lock_call(bigint, bigint, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_lock_consumer(integer, text, timestamp with time zone, timestamp with time zone)
REVOKE EXECUTE ON FUNCTION outbox_lock_consumer(integer, text, timestamp with time zone, timestamp with time zone) FROM PUBLIC;

--- revoke EXECUTE on outbox_may_precede(outbox_incoming, bigint, bigint, timestamp with time zone)
REVOKE EXECUTE ON FUNCTION outbox_may_precede(outbox_incoming, bigint, bigint, timestamp with time zone) FROM PUBLIC;

--- revoke EXECUTE on outbox_move_refusal(record, text)
REVOKE EXECUTE ON FUNCTION outbox_move_refusal(record, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_new_message_insert()
REVOKE EXECUTE ON FUNCTION outbox_new_message_insert() FROM PUBLIC;

--- revoke EXECUTE on outbox_note_answer(integer, text, timestamp with time zone)
REVOKE EXECUTE ON FUNCTION outbox_note_answer(integer, text, timestamp with time zone) FROM PUBLIC;

--- revoke EXECUTE on outbox_note_skip()
REVOKE EXECUTE ON FUNCTION outbox_note_skip() FROM PUBLIC;

--- revoke EXECUTE on outbox_note_tries(bigint, boolean)
REVOKE EXECUTE ON FUNCTION outbox_note_tries(bigint, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_note_watermark(integer, text, timestamp with time zone)
REVOKE EXECUTE ON FUNCTION outbox_note_watermark(integer, text, timestamp with time zone) FROM PUBLIC;

--- revoke EXECUTE on outbox_other_server()
REVOKE EXECUTE ON FUNCTION outbox_other_server() FROM PUBLIC;

--- revoke EXECUTE on outbox_owe(text[], text[], text[], bigint[], text)
REVOKE EXECUTE ON FUNCTION outbox_owe(text[], text[], text[], bigint[], text) FROM PUBLIC;

--- revoke EXECUTE on outbox_owe_lost(integer, text, timestamp with time zone, timestamp with time zone, bigint[])
REVOKE EXECUTE ON FUNCTION outbox_owe_lost(integer, text, timestamp with time zone, timestamp with time zone, bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_owed(bigint[])
REVOKE EXECUTE ON FUNCTION outbox_owed(bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_own_identity(bigint, text)
REVOKE EXECUTE ON FUNCTION outbox_own_identity(bigint, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_parse(text, text, text, text, text, text[], boolean, boolean)
REVOKE EXECUTE ON FUNCTION outbox_parse(text, text, text, text, text, text[], boolean, boolean) FROM PUBLIC;

--- grant EXECUTE on outbox_pause(text, text[])
GRANT EXECUTE ON FUNCTION outbox_pause(text, text[]) TO PUBLIC;

--- revoke EXECUTE on outbox_percent_decode(text)
REVOKE EXECUTE ON FUNCTION outbox_percent_decode(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_percent_encode(text, text)
REVOKE EXECUTE ON FUNCTION outbox_percent_encode(text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_place(text, integer)
REVOKE EXECUTE ON FUNCTION outbox_place(text, integer) FROM PUBLIC;

--- revoke EXECUTE on outbox_place_next()
REVOKE EXECUTE ON FUNCTION outbox_place_next() FROM PUBLIC;

--- revoke EXECUTE on outbox_predecessor_sent(text[])
REVOKE EXECUTE ON FUNCTION outbox_predecessor_sent(text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_protect_gate()
REVOKE EXECUTE ON FUNCTION outbox_protect_gate() FROM PUBLIC;

--- revoke EXECUTE on outbox_protect_group()
REVOKE EXECUTE ON FUNCTION outbox_protect_group() FROM PUBLIC;

--- grant SELECT on outbox_purge_bound
GRANT SELECT ON outbox_purge_bound TO PUBLIC;

--- revoke EXECUTE on outbox_purge_records(interval, bigint)
REVOKE EXECUTE ON FUNCTION outbox_purge_records(interval, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_purge_resends(interval, bigint)
REVOKE EXECUTE ON FUNCTION outbox_purge_resends(interval, bigint) FROM PUBLIC;

--- grant SELECT on outbox_queue_reader
GRANT SELECT ON outbox_queue_reader TO PUBLIC;

--- revoke EXECUTE on outbox_raise_horizon()
REVOKE EXECUTE ON FUNCTION outbox_raise_horizon() FROM PUBLIC;

--- revoke EXECUTE on outbox_raise_ids(bigint)
REVOKE EXECUTE ON FUNCTION outbox_raise_ids(bigint) FROM PUBLIC;

--- grant EXECUTE on outbox_read_effects(bigint[])
GRANT EXECUTE ON FUNCTION outbox_read_effects(bigint[]) TO PUBLIC;

--- grant EXECUTE on outbox_read_owed(bigint[])
GRANT EXECUTE ON FUNCTION outbox_read_owed(bigint[]) TO PUBLIC;

--- grant EXECUTE on outbox_read_refused_gates()
GRANT EXECUTE ON FUNCTION outbox_read_refused_gates() TO PUBLIC;

--- grant EXECUTE on outbox_read_unapplied(bigint[])
GRANT EXECUTE ON FUNCTION outbox_read_unapplied(bigint[]) TO PUBLIC;

--- grant EXECUTE on outbox_read_unskip_obstacle(bigint)
GRANT EXECUTE ON FUNCTION outbox_read_unskip_obstacle(bigint) TO PUBLIC;

--- revoke EXECUTE on outbox_read_watermark(text)
REVOKE EXECUTE ON FUNCTION outbox_read_watermark(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_recall_sources(outbox_incoming[])
REVOKE EXECUTE ON FUNCTION outbox_recall_sources(outbox_incoming[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive(text)
REVOKE EXECUTE ON FUNCTION outbox_receive(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive_body(jsonb)
REVOKE EXECUTE ON FUNCTION outbox_receive_body(jsonb) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive_event(text, text, text, text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_receive_event(text, text, text, text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive_json(text)
REVOKE EXECUTE ON FUNCTION outbox_receive_json(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive_lock(boolean, boolean)
REVOKE EXECUTE ON FUNCTION outbox_receive_lock(boolean, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive_parse(text)
REVOKE EXECUTE ON FUNCTION outbox_receive_parse(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive_sources(text)
REVOKE EXECUTE ON FUNCTION outbox_receive_sources(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_receive_unhandled_event(text, text, text, text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_receive_unhandled_event(text, text, text, text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_record_cause()
REVOKE EXECUTE ON FUNCTION outbox_record_cause() FROM PUBLIC;

--- revoke EXECUTE on outbox_record_failure()
REVOKE EXECUTE ON FUNCTION outbox_record_failure() FROM PUBLIC;

--- revoke EXECUTE on outbox_record_purge()
REVOKE EXECUTE ON FUNCTION outbox_record_purge() FROM PUBLIC;

--- revoke EXECUTE on outbox_record_reconciliation(text, interval, bigint, bigint)
REVOKE EXECUTE ON FUNCTION outbox_record_reconciliation(text, interval, bigint, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_record_routes()
REVOKE EXECUTE ON FUNCTION outbox_record_routes() FROM PUBLIC;

--- revoke EXECUTE on outbox_record_service(text)
REVOKE EXECUTE ON FUNCTION outbox_record_service(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_recover()
REVOKE EXECUTE ON FUNCTION outbox_recover() FROM PUBLIC;

--- revoke EXECUTE on outbox_refused_gates()
REVOKE EXECUTE ON FUNCTION outbox_refused_gates() FROM PUBLIC;

--- revoke EXECUTE on outbox_remove_consumer(text, text[], text, text)
REVOKE EXECUTE ON FUNCTION outbox_remove_consumer(text, text[], text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_rename_consumer(text, text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_rename_consumer(text, text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_reopen()
REVOKE EXECUTE ON FUNCTION outbox_reopen() FROM PUBLIC;

--- revoke EXECUTE on outbox_reorder(text, text, text, boolean)
REVOKE EXECUTE ON FUNCTION outbox_reorder(text, text, text, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_reorder_move(bigint)
REVOKE EXECUTE ON FUNCTION outbox_reorder_move(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_reorder_obstacle(text, bigint[], bigint[])
REVOKE EXECUTE ON FUNCTION outbox_reorder_obstacle(text, bigint[], bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_reorder_plan(text, bigint)
REVOKE EXECUTE ON FUNCTION outbox_reorder_plan(text, bigint) FROM PUBLIC;

--- grant SELECT on outbox_reordered
GRANT SELECT ON outbox_reordered TO PUBLIC;

--- revoke EXECUTE on outbox_repair(bigint, bigint, jsonb, text, text, boolean)
REVOKE EXECUTE ON FUNCTION outbox_repair(bigint, bigint, jsonb, text, text, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_repaired(anyelement, jsonb)
REVOKE EXECUTE ON FUNCTION outbox_repaired(anyelement, jsonb) FROM PUBLIC;

--- revoke EXECUTE on outbox_replay_digest(outbox_incoming, uuid)
REVOKE EXECUTE ON FUNCTION outbox_replay_digest(outbox_incoming, uuid) FROM PUBLIC;

--- revoke EXECUTE on outbox_require_apply()
REVOKE EXECUTE ON FUNCTION outbox_require_apply() FROM PUBLIC;

--- revoke EXECUTE on outbox_require_apply_for(text, boolean)
REVOKE EXECUTE ON FUNCTION outbox_require_apply_for(text, boolean) FROM PUBLIC;

--- grant EXECUTE on outbox_required_types()
GRANT EXECUTE ON FUNCTION outbox_required_types() TO PUBLIC;

--- revoke EXECUTE on outbox_requires_apply()
REVOKE EXECUTE ON FUNCTION outbox_requires_apply() FROM PUBLIC;

--- revoke EXECUTE on outbox_resend_copy(bigint, bigint[])
REVOKE EXECUTE ON FUNCTION outbox_resend_copy(bigint, bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_resend_obstacle(bigint, boolean)
REVOKE EXECUTE ON FUNCTION outbox_resend_obstacle(bigint, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_role_prefix(text, boolean, text[], boolean)
REVOKE EXECUTE ON FUNCTION outbox_role_prefix(text, boolean, text[], boolean) FROM PUBLIC;

--- grant EXECUTE on outbox_route_inboxes(jsonb)
GRANT EXECUTE ON FUNCTION outbox_route_inboxes(jsonb) TO PUBLIC;

--- revoke EXECUTE on outbox_route_owes(outbox_direct_route, bigint, text)
REVOKE EXECUTE ON FUNCTION outbox_route_owes(outbox_direct_route, bigint, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_route_reaches(jsonb, text, text)
REVOKE EXECUTE ON FUNCTION outbox_route_reaches(jsonb, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_save_schedule(text, bigint, jsonb)
REVOKE EXECUTE ON FUNCTION outbox_save_schedule(text, bigint, jsonb) FROM PUBLIC;

--- revoke EXECUTE on outbox_schedule_key(text)
REVOKE EXECUTE ON FUNCTION outbox_schedule_key(text) FROM PUBLIC;

--- grant EXECUTE on outbox_schedules_for_purge(interval)
GRANT EXECUTE ON FUNCTION outbox_schedules_for_purge(interval) TO PUBLIC;

--- grant SELECT on outbox_server
GRANT SELECT ON outbox_server TO PUBLIC;

--- revoke EXECUTE on outbox_server_key()
REVOKE EXECUTE ON FUNCTION outbox_server_key() FROM PUBLIC;

--- grant SELECT on outbox_service
GRANT SELECT ON outbox_service TO PUBLIC;

--- grant EXECUTE on outbox_set_local(text, text)
GRANT EXECUTE ON FUNCTION outbox_set_local(text, text) TO PUBLIC;

--- revoke EXECUTE on outbox_set_waiting(boolean)
REVOKE EXECUTE ON FUNCTION outbox_set_waiting(boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_settle_move()
REVOKE EXECUTE ON FUNCTION outbox_settle_move() FROM PUBLIC;

--- grant EXECUTE on outbox_shared_roles()
GRANT EXECUTE ON FUNCTION outbox_shared_roles() TO PUBLIC;

--- grant SELECT on outbox_sleep
GRANT SELECT ON outbox_sleep TO PUBLIC;

--- grant EXECUTE on outbox_source_since(text)
GRANT EXECUTE ON FUNCTION outbox_source_since(text) TO PUBLIC;

--- revoke EXECUTE on outbox_split_error(text)
REVOKE EXECUTE ON FUNCTION outbox_split_error(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_start_reading(text)
REVOKE EXECUTE ON FUNCTION outbox_start_reading(text) FROM PUBLIC;

--- revoke EXECUTE on outbox_statement_sees_record(bigint)
REVOKE EXECUTE ON FUNCTION outbox_statement_sees_record(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_stop_waiting(text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_stop_waiting(text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_store(text[], text[], bigint[], text[], text[], text[], text[], jsonb[], bytea[], text[], boolean[], text[], jsonb[], boolean)
REVOKE EXECUTE ON FUNCTION outbox_store(text[], text[], bigint[], text[], text[], text[], text[], jsonb[], bytea[], text[], boolean[], text[], jsonb[], boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_admit(outbox_incoming[], integer[], boolean)
REVOKE EXECUTE ON FUNCTION outbox_store_admit(outbox_incoming[], integer[], boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_alias(outbox_incoming, bigint)
REVOKE EXECUTE ON FUNCTION outbox_store_alias(outbox_incoming, bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_discards(text[])
REVOKE EXECUTE ON FUNCTION outbox_store_discards(text[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_event(text, text, text, text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_store_event(text, text, text, text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_gate(outbox_incoming, outbox_verdict)
REVOKE EXECUTE ON FUNCTION outbox_store_gate(outbox_incoming, outbox_verdict) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_insert(outbox_incoming[])
REVOKE EXECUTE ON FUNCTION outbox_store_insert(outbox_incoming[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_lock(outbox_incoming[], boolean, boolean)
REVOKE EXECUTE ON FUNCTION outbox_store_lock(outbox_incoming[], boolean, boolean) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_lock_ids(outbox_incoming[])
REVOKE EXECUTE ON FUNCTION outbox_store_lock_ids(outbox_incoming[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_records(outbox_incoming[])
REVOKE EXECUTE ON FUNCTION outbox_store_records(outbox_incoming[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_repeat(bigint, text)
REVOKE EXECUTE ON FUNCTION outbox_store_repeat(bigint, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_store_waits(outbox_incoming[], outbox_incoming[], integer)
REVOKE EXECUTE ON FUNCTION outbox_store_waits(outbox_incoming[], outbox_incoming[], integer) FROM PUBLIC;

--- revoke EXECUTE on outbox_stream(text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_stream(text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_suspend_consumer(integer, text, timestamp with time zone, timestamp with time zone, text)
REVOKE EXECUTE ON FUNCTION outbox_suspend_consumer(integer, text, timestamp with time zone, timestamp with time zone, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_take_over(text, text, text)
REVOKE EXECUTE ON FUNCTION outbox_take_over(text, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_test_request(text, text, text, jsonb, jsonb, text, text)
REVOKE EXECUTE ON FUNCTION outbox_test_request(text, text, text, jsonb, jsonb, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_truncate()
REVOKE EXECUTE ON FUNCTION outbox_truncate() FROM PUBLIC;

--- revoke EXECUTE on outbox_unapplied(bigint[])
REVOKE EXECUTE ON FUNCTION outbox_unapplied(bigint[]) FROM PUBLIC;

--- revoke EXECUTE on outbox_unhandled_among(bigint[])
REVOKE EXECUTE ON FUNCTION outbox_unhandled_among(bigint[]) FROM PUBLIC;

--- grant EXECUTE on outbox_unpurgeable(bigint[])
GRANT EXECUTE ON FUNCTION outbox_unpurgeable(bigint[]) TO PUBLIC;

--- revoke EXECUTE on outbox_unskip(bigint, text, text)
REVOKE EXECUTE ON FUNCTION outbox_unskip(bigint, text, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_unskip_obstacle(bigint)
REVOKE EXECUTE ON FUNCTION outbox_unskip_obstacle(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_update_key(bigint)
REVOKE EXECUTE ON FUNCTION outbox_update_key(bigint) FROM PUBLIC;

--- revoke EXECUTE on outbox_wake()
REVOKE EXECUTE ON FUNCTION outbox_wake() FROM PUBLIC;

--- revoke EXECUTE on outbox_with_cause(jsonb, text)
REVOKE EXECUTE ON FUNCTION outbox_with_cause(jsonb, text) FROM PUBLIC;

--- revoke EXECUTE on outbox_write_watermark(text, text, timestamp with time zone, text)
REVOKE EXECUTE ON FUNCTION outbox_write_watermark(text, text, timestamp with time zone, text) FROM PUBLIC;

--- row required on outbox_identity
INSERT INTO outbox_identity DEFAULT VALUES;

--- row required on outbox_sample
INSERT INTO outbox_sample DEFAULT VALUES;
