-- What each role may do: run by `outbox migrate --roles`, in one transaction, as the owner of the tables. By hand:
--   psql --single-transaction --file=roles.sql
-- Whatever these roles had before, they have exactly this afterwards. Migrations extend these roles themselves.
--
-- A role that may UPDATE one column of a table may lock its rows; where nothing is to be changed, that column is one that
-- does no harm.

-- One at a time: catalog rows that two change at once are an error.
LOCK TABLE outbox_migrations IN SHARE UPDATE EXCLUSIVE MODE;

-- On a newer schema this only grants: a rollback must not revoke what newer programs need.
DO $$
BEGIN
    IF (SELECT max(version) FROM outbox_migrations) <= 68 THEN
        REVOKE ALL ON outbox, outbox_audit, outbox_destination, outbox_guard, outbox_hold,
                      outbox_identity, outbox_new_message, outbox_migrations, outbox_reopened, outbox_replaced,
                      outbox_sample, outbox_applied, outbox_applied_last, outbox_received,
                      outbox_received_expired, outbox_resend, outbox_resend_item, outbox_source_period,
                      outbox_sample_history, outbox_response, outbox_received_traits, outbox_failure,
                      outbox_reconciliation, outbox_topic, outbox_received_horizon, outbox_cause,
                      outbox_received_cause, outbox_position, outbox_gap, outbox_received_alias,
                      outbox_discard, outbox_subscription, outbox_direct_consumer, outbox_direct_route, outbox_debt,
                      outbox_handled_type,
                      outbox_repeat, outbox_unhandled, outbox_purge_bound, outbox_watermark, outbox_schedule,
                      outbox_reordered, outbox_absent, outbox_wait, outbox_reading, outbox_call, outbox_remote_type,
                      outbox_restore, outbox_service, outbox_queue, outbox_failure_text, outbox_queue_reader,
                      outbox_skip_notice
            FROM outbox_producer, outbox_dispatcher, outbox_operator, outbox_reader, outbox_housekeeper;
        REVOKE ALL ON SEQUENCE outbox_server, outbox_sleep
            FROM outbox_producer, outbox_dispatcher, outbox_operator, outbox_reader, outbox_housekeeper;
    END IF;
END
$$;

-- Every insert reads these, whoever writes it. A dump that was restored without rights has lost that.
GRANT SELECT ON SEQUENCE outbox_horizon, outbox_server, outbox_sleep TO PUBLIC;
GRANT SELECT ON outbox_identity TO PUBLIC;

-- Every command checks the schema version first.
GRANT SELECT (version, success) ON outbox_migrations
    TO outbox_producer, outbox_dispatcher, outbox_operator, outbox_reader, outbox_housekeeper;

-- Producers: new messages, the ids they got, and the lock on an aggregate. `outbox enqueue`. The function alone would do, too.
GRANT INSERT (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered), SELECT (id) ON outbox
    TO outbox_producer;
GRANT SELECT, INSERT, UPDATE ON outbox_guard TO outbox_producer;
GRANT SELECT, INSERT ON outbox_new_message TO outbox_producer;

-- Dispatchers: where a message stands, never what it says. `outbox run`, `check`, `verify`
GRANT SELECT, UPDATE (status, available_at, attempts, first_tried_at, lease_owner, lease_until, lease_version, parked,
                      last_error, died_at, newest_at_death, done_at, broker_message_id, broker_sequence, queue,
                      done_below, lease_expired_at, error_code, cause_key, expired_leases, crashes, alone_in_lease,
                      stopping_in_lease) ON outbox TO outbox_dispatcher;
GRANT SELECT ON outbox_reopened TO outbox_dispatcher;
GRANT SELECT, UPDATE (held_at) ON outbox_hold TO outbox_dispatcher;
GRANT SELECT, UPDATE ON outbox_sample TO outbox_dispatcher;
GRANT SELECT, INSERT, UPDATE, DELETE ON outbox_destination TO outbox_dispatcher;
GRANT SELECT (answered_at, action, kind, name) ON outbox_audit TO outbox_dispatcher;
GRANT UPDATE ON SEQUENCE outbox_sleep TO outbox_dispatcher;

-- People who answer. Who logged in and when is not theirs to write, nor what a broker confirmed. `outbox retry`, `replace`,
-- `skip`, `hold`, `unhold`, `recover`, and all that a reader may
GRANT SELECT, UPDATE (status, payload, headers, available_at, attempts, parked, died_at, done_at, skip_reason) ON outbox
    TO outbox_operator;
GRANT SELECT, INSERT (kind, name, reason, held_by), DELETE ON outbox_hold TO outbox_operator;
GRANT SELECT, INSERT (answered_by, action, kind, name, aggregate_id, reason, before, after) ON outbox_audit
    TO outbox_operator;
GRANT SELECT, INSERT ON outbox_replaced TO outbox_operator;
GRANT SELECT ON outbox_destination, outbox_sample TO outbox_operator;

-- People and programs who only read: everything but payloads and headers. `outbox status`, `gates`, `show`, `history`,
-- `holds`, `audit`, `verify`
GRANT SELECT (id, aggregate_type, aggregate_id, event_type, created_at, status, available_at, attempts, first_tried_at,
              lease_owner, lease_until, lease_version, parked, last_error, died_at, newest_at_death, done_at, skip_reason,
              broker_message_id, broker_sequence, queue, size_bytes, ordered, lease_expired_at, error_code, cause_key)
    ON outbox TO outbox_reader;
GRANT SELECT ON outbox_audit, outbox_destination, outbox_guard, outbox_hold, outbox_new_message, outbox_sample TO outbox_reader;

-- Who deletes. `outbox purge`, and, beside the rights of a dispatcher, `outbox run --retention`
GRANT SELECT (id, aggregate_id, status, done_at), UPDATE (parked), DELETE ON outbox TO outbox_housekeeper;
GRANT SELECT (aggregate_id, ctid), UPDATE (aggregate_id), DELETE ON outbox_guard TO outbox_housekeeper;
GRANT SELECT (message_id, ctid), UPDATE (message_id), DELETE ON outbox_replaced TO outbox_housekeeper;
GRANT SELECT (purged), UPDATE (purged) ON outbox_sample TO outbox_housekeeper;

-- The records of an inbox. A digest is for those who may read the contents. inbox/roles.sql has more.
GRANT SELECT ON outbox_applied, outbox_received_expired
    TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT (message_id, received_at, outbox_id, source, producer_id, aggregate_id) ON outbox_received
    TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT (digest) ON outbox_received TO outbox_dispatcher, outbox_operator;
GRANT SELECT ON outbox_response TO outbox_dispatcher, outbox_operator, outbox_reader;

-- `outbox resend`
GRANT SELECT ON outbox_resend, outbox_resend_item, outbox_source_period
    TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT INSERT, UPDATE ON outbox_source_period TO outbox_dispatcher;
GRANT INSERT, UPDATE ON outbox_resend, outbox_resend_item TO outbox_operator;
GRANT INSERT (resend_id) ON outbox_hold TO outbox_operator;

-- `outbox move`
GRANT INSERT (moving_from, moved_to) ON outbox_hold TO outbox_operator;

-- The plots of `outbox console`
GRANT SELECT ON outbox_sample_history TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT INSERT, UPDATE ON outbox_sample_history TO outbox_dispatcher;

-- The history of failures, and the progress and last result of each scheduled reconciliation
GRANT SELECT ON outbox_failure, outbox_reconciliation, outbox_schedule
    TO outbox_dispatcher, outbox_operator, outbox_reader;

-- What a handler said at a failure is for those who may read payloads.
GRANT SELECT ON outbox_failure_text TO outbox_dispatcher, outbox_operator;

-- When a message became due, and which aggregate's guard a session waits for
GRANT SELECT (scheduled_at) ON outbox TO outbox_reader;
GRANT SELECT (aggregate_id, ctid) ON outbox_guard TO outbox_dispatcher, outbox_operator;

-- The partition counts of Kafka topics: sending records one, and `outbox repartition` deletes it
GRANT SELECT ON outbox_topic TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT INSERT ON outbox_topic TO outbox_dispatcher, outbox_operator;
GRANT DELETE ON outbox_topic TO outbox_operator;

-- Causes and replays
GRANT SELECT ON outbox_cause TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT (message_id, original_id, handling, key, place, is_dropped, sender, source, producer_id)
    ON outbox_received_cause TO outbox_dispatcher, outbox_operator, outbox_reader;

-- An inbox's positions in Kafka, and its gaps, which `outbox acknowledge` deletes
GRANT SELECT (source, partition, next_offset, first_offset, unread_from, last_offset) ON outbox_position
    TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT ON outbox_gap, outbox_subscription TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT DELETE ON outbox_gap TO outbox_operator;

-- What an inbox has discarded, and `outbox acknowledge --event-type`
GRANT SELECT ON outbox_discard TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT INSERT (event_type, is_acknowledged) ON outbox_discard TO outbox_operator;

-- What an inbox waits for
GRANT SELECT ON outbox_absent, outbox_wait, outbox_reading TO outbox_dispatcher, outbox_operator, outbox_reader;

-- Which queues have an inbox that waits, and the skips that such an inbox must learn of
GRANT SELECT ON outbox_queue_reader TO PUBLIC;
GRANT INSERT, UPDATE ON outbox_queue_reader TO outbox_dispatcher;
GRANT SELECT ON outbox_skip_notice TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT DELETE ON outbox_skip_notice TO outbox_dispatcher;

-- Calls to a provider. A result is for those who may read payloads.
GRANT SELECT ON outbox_remote_type, outbox_restore TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT (message_id, called_at, is_key_expired, answered_at, is_supplied) ON outbox_call
    TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT (result) ON outbox_call TO outbox_operator;

-- A provider's unhandled events and changed repeats. The bodies are for those who may read payloads.
GRANT SELECT ON outbox_unhandled TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT (message_id, number, deliveries, last_at) ON outbox_repeat
    TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT SELECT (body) ON outbox_repeat TO outbox_operator;
GRANT DELETE ON outbox_unhandled TO outbox_operator;

-- The consumers of direct routes, and what they are owed. Every claim and every purge reads some columns.
GRANT SELECT (behind_since, inbox, former_name, server_key) ON outbox_direct_consumer TO PUBLIC;
GRANT SELECT ON outbox_direct_consumer, outbox_direct_route, outbox_debt
    TO outbox_dispatcher, outbox_operator, outbox_reader;
GRANT UPDATE (inbox_source, trouble, turn_of, turn_until) ON outbox_direct_consumer TO outbox_dispatcher;
GRANT UPDATE (owed_at), DELETE ON outbox_debt TO outbox_dispatcher, outbox_operator;

-- Any login that reads the tables needs these too.
GRANT SELECT ON outbox_purge_bound, outbox_reordered TO PUBLIC;

-- Whoever migrates or starts another schema looks for its service here.
GRANT SELECT ON outbox_service TO PUBLIC;

-- Responders are readers who can also retry and hold. A done message needs `done_at`, so without that
-- column they cannot skip one, even in SQL. The role is optional, because an owner without CREATEROLE
-- whose administrator has created only the others must still be able to run this.
DO $$
BEGIN
    BEGIN
        IF to_regrole('outbox_responder') IS NULL THEN
            CREATE ROLE outbox_responder NOLOGIN IN ROLE outbox_reader;
        ELSIF NOT pg_has_role('outbox_responder', 'outbox_reader', 'MEMBER') THEN
            GRANT outbox_reader TO outbox_responder;
        END IF;
    EXCEPTION
        WHEN duplicate_object OR unique_violation THEN
            NULL;  -- done concurrently, from another database
        WHEN insufficient_privilege THEN
            RAISE NOTICE 'the optional role outbox_responder is not set up: to use it, ask an administrator '
                'to create it as a member of outbox_reader, and run this again';
            RETURN;
    END;
    IF (SELECT max(version) FROM outbox_migrations) <= 68 THEN
        REVOKE ALL ON outbox, outbox_audit, outbox_hold, outbox_replaced FROM outbox_responder;
    END IF;
    GRANT UPDATE (status, available_at, attempts, parked, died_at) ON outbox TO outbox_responder;
    GRANT INSERT (kind, name, reason, held_by, resend_id), DELETE ON outbox_hold TO outbox_responder;
    GRANT INSERT (answered_by, action, kind, name, aggregate_id, reason, before, after) ON outbox_audit
        TO outbox_responder;
END
$$;

-- Where everybody may use the schema this changes nothing, and whoever migrates may not own it.
DO $$
DECLARE
    schema regnamespace := (SELECT relnamespace FROM pg_class WHERE oid = 'outbox'::regclass);
BEGIN
    IF has_schema_privilege(schema, 'USAGE WITH GRANT OPTION')
        OR NOT has_schema_privilege('outbox_reader', schema, 'USAGE') THEN
        EXECUTE format('GRANT USAGE ON SCHEMA %s TO outbox_producer, outbox_dispatcher, outbox_operator, outbox_reader, '
                       'outbox_housekeeper', schema);
    END IF;
END
$$;

-- `make migration` generates the rest from migrations/functions. Do not edit it here.
REVOKE ALL ON FUNCTION outbox_accept_server, outbox_add_consumer, outbox_add_debts, outbox_admit,
    outbox_admit_service, outbox_advance_ids, outbox_advance_positions, outbox_aggregate_is_owed,
    outbox_append_copy, outbox_apply, outbox_apply_admits_late, outbox_apply_again,
    outbox_apply_call, outbox_apply_cause, outbox_apply_check_predecessor,
    outbox_apply_check_wrapper, outbox_apply_duplicate, outbox_apply_group, outbox_apply_lock,
    outbox_apply_lost_source, outbox_apply_moved, outbox_apply_reject, outbox_apply_reject_key,
    outbox_apply_take_back, outbox_apply_wait, outbox_approve_watermark, outbox_audit_advance_ids,
    outbox_audit_is_kept, outbox_audit_updates_key, outbox_await_restore, outbox_backfilled_from,
    outbox_begin_call, outbox_begin_restore, outbox_begin_wait, outbox_called_at,
    outbox_check_reader, outbox_classify, outbox_classify_by_age, outbox_classify_by_body,
    outbox_classify_by_id, outbox_classify_by_order, outbox_classify_kafka,
    outbox_classify_ordinary, outbox_classify_replay, outbox_compare, outbox_compare_done,
    outbox_complete_rename, outbox_confirm_original, outbox_decide_call,
    outbox_declare_handled_types, outbox_declare_remote_types, outbox_delete_dependents,
    outbox_effects, outbox_end_call, outbox_end_catch_up, outbox_end_restore,
    outbox_enqueue_or_gate, outbox_erase, outbox_exclude, outbox_expected_since,
    outbox_failed_tries, outbox_fall_behind, outbox_follow_links, outbox_forget_routes,
    outbox_forget_traits, outbox_guard_in_time, outbox_guard_insert, outbox_had_link_digested,
    outbox_has_arrival, outbox_inbox_key, outbox_intact_since, outbox_is_behind_move,
    outbox_is_untried, outbox_keep_identity, outbox_keep_schedule, outbox_knows_order,
    outbox_lacking, outbox_lacks_predecessor, outbox_last_tried, outbox_lease_schedule,
    outbox_leave_out, outbox_leave_route, outbox_list_debts, outbox_lock_aggregates,
    outbox_lock_call, outbox_lock_consumer, outbox_may_precede, outbox_move_refusal,
    outbox_new_message_insert, outbox_note_answer, outbox_note_skip, outbox_note_tries,
    outbox_note_watermark, outbox_other_server, outbox_owe, outbox_owe_lost, outbox_owed,
    outbox_own_identity, outbox_parse, outbox_percent_decode, outbox_percent_encode, outbox_place,
    outbox_place_next, outbox_predecessor_sent, outbox_protect_gate, outbox_protect_group,
    outbox_purge_records, outbox_purge_resends, outbox_raise_horizon, outbox_raise_ids,
    outbox_read_watermark, outbox_recall_sources, outbox_receive, outbox_receive_body,
    outbox_receive_event, outbox_receive_json, outbox_receive_lock, outbox_receive_parse,
    outbox_receive_sources, outbox_receive_unhandled_event, outbox_record_cause,
    outbox_record_failure, outbox_record_purge, outbox_record_reconciliation, outbox_record_routes,
    outbox_record_service, outbox_recover, outbox_refusal, outbox_refused_gates,
    outbox_remove_consumer, outbox_rename_consumer, outbox_reopen, outbox_reorder,
    outbox_reorder_move, outbox_reorder_obstacle, outbox_reorder_plan, outbox_repair,
    outbox_repaired, outbox_replay_digest, outbox_require_apply, outbox_require_apply_for,
    outbox_requires_apply, outbox_resend_copy, outbox_resend_obstacle, outbox_role_prefix,
    outbox_route_owes, outbox_route_reaches, outbox_save_schedule, outbox_schedule_key,
    outbox_server_key, outbox_set_waiting, outbox_settle_move, outbox_split_error,
    outbox_start_reading, outbox_statement_sees_record, outbox_stop_waiting, outbox_store,
    outbox_store_admit, outbox_store_alias, outbox_store_discards, outbox_store_event,
    outbox_store_gate, outbox_store_insert, outbox_store_lock, outbox_store_lock_ids,
    outbox_store_records, outbox_store_repeat, outbox_store_waits, outbox_stream,
    outbox_suspend_consumer, outbox_take_over, outbox_test_request, outbox_truncate,
    outbox_unapplied, outbox_unhandled_among, outbox_unordered, outbox_unskip,
    outbox_unskip_obstacle, outbox_update_key, outbox_wake, outbox_with_cause,
    outbox_write_watermark FROM PUBLIC;
GRANT EXECUTE ON FUNCTION outbox_enqueue, outbox_enqueue_or_gate TO outbox_producer;
GRANT EXECUTE ON FUNCTION outbox_accept_server, outbox_admit, outbox_admit_service,
    outbox_apply_lock, outbox_await_restore, outbox_backfilled_from, outbox_begin_call,
    outbox_compare, outbox_compare_done, outbox_declare_handled_types, outbox_declare_remote_types,
    outbox_effects, outbox_end_call, outbox_end_catch_up, outbox_has_arrival, outbox_lease_schedule,
    outbox_list_debts, outbox_note_answer, outbox_note_watermark, outbox_owe, outbox_owe_lost,
    outbox_owed, outbox_place_next, outbox_raise_horizon, outbox_record_reconciliation,
    outbox_record_service, outbox_refused_gates, outbox_requires_apply, outbox_save_schedule,
    outbox_suspend_consumer, outbox_unapplied, outbox_unhandled_among, outbox_unskip_obstacle TO
    outbox_dispatcher;
GRANT EXECUTE ON FUNCTION outbox_add_consumer, outbox_admit, outbox_aggregate_is_owed,
    outbox_apply_again, outbox_apply_lock, outbox_begin_restore, outbox_called_at,
    outbox_confirm_original, outbox_decide_call, outbox_effects, outbox_end_restore, outbox_erase,
    outbox_intact_since, outbox_lease_schedule, outbox_list_debts, outbox_owe, outbox_owed,
    outbox_raise_ids, outbox_record_reconciliation, outbox_recover, outbox_refused_gates,
    outbox_remove_consumer, outbox_rename_consumer, outbox_reorder, outbox_repair,
    outbox_requires_apply, outbox_resend_copy, outbox_resend_obstacle, outbox_save_schedule,
    outbox_stop_waiting, outbox_take_over, outbox_unapplied, outbox_unhandled_among, outbox_unskip,
    outbox_unskip_obstacle, outbox_with_cause TO outbox_operator;
GRANT EXECUTE ON FUNCTION outbox_apply_lock, outbox_effects, outbox_lease_schedule, outbox_owed,
    outbox_record_reconciliation, outbox_refused_gates, outbox_requires_apply, outbox_save_schedule,
    outbox_unapplied, outbox_unhandled_among, outbox_unskip_obstacle TO outbox_reader;
GRANT EXECUTE ON FUNCTION outbox_owed, outbox_purge_records, outbox_purge_resends, outbox_unapplied,
    outbox_unhandled_among TO outbox_housekeeper;
