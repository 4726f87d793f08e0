# Alerts tell outboxes apart: promtool test rules dashboards/alerts_outboxes_test.yaml
# alerts_test.yaml tests the thresholds. These cases compare all firing alerts, so that one for a
# healthy outbox fails too. A scrape every 30 s; `stale` is a series that ends.
rule_files:
  - alerts.yaml
evaluation_interval: 1m

tests:
  - name: the table of a healthy outbox hides no other
    interval: 30s
    input_series:
      # The failing outbox.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x92'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '900x92'}
      - {series: 'outbox_gated_aggregates{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '0+1x92'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '3600x92'}
      - {series: 'outbox_expired_leases{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x92'}
      - {series: 'outbox_unrouted_aggregate_types{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x92'}
      - {series: 'outbox_broken_adoptions{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x92'}
      - {series: 'outbox_receive_gaps{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x92'}
      - {series: 'outbox_unhandled_events{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x92'}
      - {series: 'outbox_oldest_wait_age_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '90x92'}
      - {series: 'outbox_new_discarded_types{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x92'}
      - {series: 'outbox_longest_guard_wait_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '90x92'}
      - {series: 'outbox_guard_wait_info{job="outbox", namespace="prod", outbox="shard-1", instance="a", aggregate="order-90", waiters="session 2", holder="session 1"}', values: '1x92'}
      - {series: 'outbox_waiting_moves{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x92'}
      - {series: 'outbox_oldest_owed_age_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="inbox:mail"}', values: '900x92'}
      - {series: 'outbox_awaiting_restore{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="inbox:mail"}', values: '1x92'}
      - {series: 'outbox_healed_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="inbox:mail"}', values: '1x92'}
      - {series: 'outbox_contradicted_messages{job="outbox", namespace="prod", outbox="shard-1", instance="a", kind="refused"}', values: '1x92'}
      - {series: 'outbox_highest_attempts{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '3x92'}
      - {series: 'outbox_max_attempts{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '4x92'}
      - {series: 'outbox_messages{job="outbox", namespace="prod", outbox="shard-1", instance="a", status="pending"}', values: '2000+10x92'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_blocked_aggregates{job="outbox", namespace="prod", outbox="shard-1", instance="a", state="failing"}', values: '1x92'}
      # Its neighbour, whose samples are newer.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '9+30x92'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_gated_aggregates{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_expired_leases{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_unrouted_aggregate_types{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_broken_adoptions{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_receive_gaps{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_unhandled_events{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_oldest_wait_age_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_new_discarded_types{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_longest_guard_wait_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '40x92'}
      - {series: 'outbox_guard_wait_info{job="outbox", namespace="prod", outbox="shard-2", instance="a", aggregate="order-40", waiters="session 2", holder="session 1"}', values: '1x92'}
      - {series: 'outbox_waiting_moves{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_oldest_owed_age_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="inbox:mail"}', values: '0x92'}
      - {series: 'outbox_awaiting_restore{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="inbox:mail"}', values: '0x92'}
      - {series: 'outbox_healed_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="inbox:mail"}', values: '0x92'}
      - {series: 'outbox_contradicted_messages{job="outbox", namespace="prod", outbox="shard-2", instance="a", kind="refused"}', values: '0x92'}
      - {series: 'outbox_highest_attempts{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '3x92'}
      - {series: 'outbox_max_attempts{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '12x92'}
      - {series: 'outbox_messages{job="outbox", namespace="prod", outbox="shard-2", instance="a", status="pending"}', values: '90000x92'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x92'}
      - {series: 'outbox_blocked_aggregates{job="outbox", namespace="prod", outbox="shard-2", instance="a", state="failing"}', values: '0x92'}
      # Its namesake in another namespace, with the same instance name.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '9+30x92'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_gated_aggregates{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_expired_leases{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_unrouted_aggregate_types{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_broken_adoptions{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_receive_gaps{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_unhandled_events{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_oldest_wait_age_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_new_discarded_types{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_longest_guard_wait_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '40x92'}
      - {series: 'outbox_guard_wait_info{job="outbox", namespace="staging", outbox="shard-1", instance="a", aggregate="order-40", waiters="session 2", holder="session 1"}', values: '1x92'}
      - {series: 'outbox_waiting_moves{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_oldest_owed_age_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="inbox:mail"}', values: '0x92'}
      - {series: 'outbox_awaiting_restore{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="inbox:mail"}', values: '0x92'}
      - {series: 'outbox_healed_timestamp_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="inbox:mail"}', values: '0x92'}
      - {series: 'outbox_contradicted_messages{job="outbox", namespace="staging", outbox="shard-1", instance="a", kind="refused"}', values: '0x92'}
      - {series: 'outbox_highest_attempts{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '3x92'}
      - {series: 'outbox_max_attempts{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '12x92'}
      - {series: 'outbox_messages{job="outbox", namespace="staging", outbox="shard-1", instance="a", status="pending"}', values: '90000x92'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x92'}
      - {series: 'outbox_blocked_aggregates{job="outbox", namespace="staging", outbox="shard-1", instance="a", state="failing"}', values: '0x92'}
    promql_expr_test:
      - expr: &firing count without (alertstate) (ALERTS{alertstate="firing"})
        eval_time: 46m
        exp_samples:
          - {labels: '{alertname="OutboxOldestPendingTooOld", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxGateOpened", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxGateOpened", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxGateTooOld", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxAggregatesBlocked", severity="ticket", namespace="prod", outbox="shard-1", state="failing"}', value: 1}
          - {labels: '{alertname="OutboxExpiredLeases", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxNoRoute", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxAdoptionBroken", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxReceiveGap", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxUnhandledEvents", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxPredecessorMissing", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxNewTypeDiscarded", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxGuardWait", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxMoveWaiting", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxInboxBehind", severity="page", namespace="prod", outbox="shard-1", queue="inbox:mail"}', value: 1}
          - {labels: '{alertname="OutboxInboxAwaitingRestore", severity="page", namespace="prod", outbox="shard-1", queue="inbox:mail"}', value: 1}
          - {labels: '{alertname="OutboxInboxHealed", severity="ticket", namespace="prod", outbox="shard-1", queue="inbox:mail"}', value: 1}
          - {labels: '{alertname="OutboxHandlerContradiction", severity="page", namespace="prod", outbox="shard-1", kind="refused"}', value: 1}
          - {labels: '{alertname="OutboxAttemptsNearLimit", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxBacklogGrowing", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
    alert_rule_test:
      - eval_time: 1m
        alertname: OutboxGuardWait
        exp_alerts:
          - exp_labels: {severity: page, namespace: prod, outbox: shard-1}
            exp_annotations:
              summary: "shard-1: A transaction has waited for the order guard for 1m 30s."
              description: >-
                The guard of order-90 is held by session 1. Waiting: session 2. Run `outbox status`, and
                end the holder if it hangs.
              runbook_url: docs/operations/runbook.md#outboxguardwait
              console_url: http://127.0.0.1:9470/
      - eval_time: 4m
        alertname: OutboxMoveWaiting
      - eval_time: 5m
        alertname: OutboxMoveWaiting
        exp_alerts:
          - exp_labels: {severity: page, namespace: prod, outbox: shard-1}
            exp_annotations:
              summary: "shard-1: Aggregates whose messages wait for a move between shards: 1."
              description: A move is unfinished, or a producer writes to the old shard. Run `outbox holds`.
              runbook_url: docs/operations/runbook.md#outboxmovewaiting
              console_url: http://127.0.0.1:9470/holds

  - name: the purge and holds of one outbox hide no other's
    interval: 30s
    input_series:
      # The failing outbox.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x240'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '700000x240'}
      - {series: 'outbox_blocked_aggregates{job="outbox", namespace="prod", outbox="shard-1", instance="a", state="held"}', values: '1x240'}
      # Its neighbour, whose samples are newer.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '9+30x240'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x240'}
      - {series: 'outbox_retention_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '2592000x240'}
      - {series: 'outbox_blocked_aggregates{job="outbox", namespace="prod", outbox="shard-2", instance="a", state="held"}', values: '0x240'}
      # Its namesake in another namespace, with the same instance name.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '9+30x240'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x240'}
      - {series: 'outbox_blocked_aggregates{job="outbox", namespace="staging", outbox="shard-1", instance="a", state="held"}', values: '0x240'}
    promql_expr_test:
      - expr: *firing
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="OutboxPurgeStopped", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxAggregatesBlocked", severity="ticket", namespace="prod", outbox="shard-1", state="held"}', value: 1}

  - name: progress of other outboxes on the same queue hides no stall
    interval: 30s
    input_series:
      # The failing outbox.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x40'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-1", instance="a", class="published"}', values: '0x40'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-1", instance="a", class="unavailable"}', values: '0+1x40'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="q.fifo"}', values: '2x40'}
      - {series: 'outbox_destination_trouble_total{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="q.fifo", trouble="network"}', values: '0+1x40'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0x40'}
      # Its neighbour, whose samples are newer.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '9+30x40'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-2", instance="a", class="published"}', values: '0+9x40'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-2", instance="a", class="unavailable"}', values: '0x40'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="q.fifo"}', values: '0x40'}
      - {series: 'outbox_destination_trouble_total{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="q.fifo", trouble="network"}', values: '0x40'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="q.fifo"}', values: '0+9x40'}
      # Its namesake in another namespace, with the same instance name.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '9+30x40'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="staging", outbox="shard-1", instance="a", class="published"}', values: '0+9x40'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="staging", outbox="shard-1", instance="a", class="unavailable"}', values: '0x40'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0x40'}
      - {series: 'outbox_destination_trouble_total{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="q.fifo", trouble="network"}', values: '0x40'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0+9x40'}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OutboxNotPublishing", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxBreakerOpen", severity="page", namespace="prod", outbox="shard-1", queue="q.fifo"}', value: 1}

  - name: an idle outbox is not blamed for another one's due messages
    interval: 30s
    input_series:
      # The failing outbox.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x10'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-1", instance="a", class="published"}', values: '0x10'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '90x10'}
      # Its neighbour, whose samples are newer.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '9+30x10'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-2", instance="a", class="published"}', values: '0x10'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x10'}
      # Its namesake in another namespace, with the same instance name.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '9+30x10'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="staging", outbox="shard-1", instance="a", class="published"}', values: '0x10'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x10'}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OutboxNotPublishing", severity="page", namespace="prod", outbox="shard-1"}', value: 1}

  - name: process metrics alert for their own outbox
    interval: 30s
    input_series:
      # The failing outbox.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x34'}
      - {series: 'outbox_lease_lost_total{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '0+1x34'}
      - {series: 'outbox_stranded_heads_total{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '0+1x34'}
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '0+1x34'}
      - {series: 'outbox_order_gaps_total{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '0+1x34'}
      - {series: 'outbox_unlinked_messages_total{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0+1x34'}
      - {series: 'outbox_order_inversions_total{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '0+1x34'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-1", instance="a", class="unclassified"}', values: '0+1x34'}
      - {series: 'outbox_route_conflicts{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x34'}
      - {series: 'outbox_paused{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x34'}
      - {series: 'outbox_receiver_paused{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x34'}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="sns:t"}', values: '1x34'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="q.fifo"}', values: '2x34'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0+1x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="prod", outbox="shard-1", instance="a", le="0.25"}', values: '0x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="prod", outbox="shard-1", instance="a", le="0.5"}', values: '0+1x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="prod", outbox="shard-1", instance="a", le="+Inf"}', values: '0+1x34'}
      # Its neighbour, whose samples are newer.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '9+30x34'}
      - {series: 'outbox_lease_lost_total{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_stranded_heads_total{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_order_gaps_total{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_unlinked_messages_total{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="q.fifo"}', values: '0x34'}
      - {series: 'outbox_order_inversions_total{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="prod", outbox="shard-2", instance="a", class="unclassified"}', values: '0x34'}
      - {series: 'outbox_route_conflicts{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_paused{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_receiver_paused{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '0x34'}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="sns:t"}', values: '0x34'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="q.fifo"}', values: '0x34'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="q.fifo"}', values: '0+1x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="prod", outbox="shard-2", instance="a", le="0.25"}', values: '0+999x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="prod", outbox="shard-2", instance="a", le="0.5"}', values: '0+999x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="prod", outbox="shard-2", instance="a", le="+Inf"}', values: '0+999x34'}
      # Its namesake in another namespace, with the same instance name.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '9+30x34'}
      - {series: 'outbox_lease_lost_total{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_stranded_heads_total{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_order_gaps_total{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_unlinked_messages_total{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0x34'}
      - {series: 'outbox_order_inversions_total{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_outcomes_total{job="outbox", namespace="staging", outbox="shard-1", instance="a", class="unclassified"}', values: '0x34'}
      - {series: 'outbox_route_conflicts{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_paused{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_receiver_paused{job="outbox", namespace="staging", outbox="shard-1", instance="a"}', values: '0x34'}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="sns:t"}', values: '0x34'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0x34'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0+1x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="staging", outbox="shard-1", instance="a", le="0.25"}', values: '0+999x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="staging", outbox="shard-1", instance="a", le="0.5"}', values: '0+999x34'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="staging", outbox="shard-1", instance="a", le="+Inf"}', values: '0+999x34'}
    promql_expr_test:
      - expr: *firing
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="OutboxLeaseLost", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxStrandedHeads", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxDuplicatesPossible", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxOrderGap", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxUnlinkedMessages", severity="ticket", namespace="prod", outbox="shard-1", queue="q.fifo"}', value: 1}
          - {labels: '{alertname="OutboxOrderInversion", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxUnclassified", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxRouteConflict", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxPaused", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxReceiverPaused", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxClaimSlow", severity="ticket", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxUnsafeAttributes", severity="ticket", namespace="prod", outbox="shard-1", queue="sns:t"}', value: 1}
          - {labels: '{alertname="OutboxBreakerOpen", severity="ticket", namespace="prod", outbox="shard-1", queue="q.fifo", instance="a"}', value: 1}

  - name: a healthy service hides no other that misses events
    interval: 30s
    input_series:
      - {series: 'outbox_inbox_shared{job="outbox", namespace="prod", outbox="billing.inbox", instance="a"}', values: '1x34'}
      - {series: 'outbox_inbox_shared{job="outbox", namespace="prod", outbox="ledger.inbox", instance="a"}', values: '0x34'}
      - {series: 'outbox_inbox_shared{job="outbox", namespace="staging", outbox="billing.inbox", instance="a"}', values: '0x34'}
      - {series: 'outbox_discarded_with_function{job="outbox", namespace="prod", outbox="billing.inbox", instance="a"}', values: '1x34'}
      - {series: 'outbox_discarded_with_function{job="outbox", namespace="prod", outbox="ledger.inbox", instance="a"}', values: '0x34'}
      - {series: 'outbox_discarded_with_function{job="outbox", namespace="staging", outbox="billing.inbox", instance="a"}', values: '0x34'}
    promql_expr_test:
      - expr: count without (alertstate) (ALERTS{alertstate="firing", outbox!=""})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="OutboxInboxShared", severity="page", namespace="prod", outbox="billing.inbox"}', value: 1}
          - {labels: '{alertname="OutboxEventsDiscarded", severity="page", namespace="prod", outbox="billing.inbox"}', value: 1}

  - name: a monitored service hides no neighbour under another job, or without buckets
    interval: 30s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="orders.inbox", instance="a"}', values: '1+30x14'}
      - {series: 'outbox_claim_duration_seconds_count{job="outbox", namespace="prod", outbox="orders.inbox", instance="a"}', values: '1x14'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", namespace="prod", outbox="orders.inbox", instance="a", le="+Inf"}', values: '1x14'}
      # Scraped twice, which is harmless.
      - {series: 'outbox_sample_timestamp_seconds{job="orders", namespace="prod", outbox="orders.inbox", instance="a"}', values: '1+30x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="billing", namespace="prod", outbox="billing.inbox", instance="b"}', values: '1+30x14'}
      - {series: 'outbox_claim_duration_seconds_count{job="outbox", namespace="prod", outbox="mail.inbox", instance="c"}', values: '1x14'}
    promql_expr_test:
      - {eval_time: 4m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - expr: count without (alertstate) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OutboxMetricsIncomplete", severity="ticket", namespace="prod", outbox="billing.inbox"}', value: 1}
          - {labels: '{alertname="OutboxMetricsIncomplete", severity="ticket", namespace="prod", outbox="mail.inbox"}', value: 1}

  - name: other inboxes on the same topic hide no lag and no loss
    interval: 1m
    input_series:
      # The failing inbox.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing", instance="a"}', values: '1+60x125'}
      - series: 'outbox_receiver_lag_messages{job="outbox", namespace="prod", outbox="billing", instance="a", queue="kafka:orders"}'
        values: '900x125'
      - {series: 'outbox_received_total{job="outbox", namespace="prod", outbox="billing", instance="a", result="stored"}', values: '0+1x125'}
      - {series: 'outbox_receive_gaps{job="outbox", namespace="prod", outbox="billing", instance="a"}', values: '1x125'}
      # Its neighbour on the same topic, with the same lag at a higher rate.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shipping", instance="a"}', values: '1+60x125'}
      - series: 'outbox_receiver_lag_messages{job="outbox", namespace="prod", outbox="shipping", instance="a", queue="kafka:orders"}'
        values: '900x125'
      - {series: 'outbox_received_total{job="outbox", namespace="prod", outbox="shipping", instance="a", result="stored"}', values: '0+9000x125'}
      - {series: 'outbox_receive_gaps{job="outbox", namespace="prod", outbox="shipping", instance="a"}', values: '0x125'}
      # Its namesake in another namespace, with the same instance name.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="billing", instance="a"}', values: '1+60x125'}
      - series: 'outbox_receiver_lag_messages{job="outbox", namespace="staging", outbox="billing", instance="a", queue="kafka:orders"}'
        values: '900x125'
      - {series: 'outbox_received_total{job="outbox", namespace="staging", outbox="billing", instance="a", result="stored"}', values: '0+9000x125'}
      - {series: 'outbox_receive_gaps{job="outbox", namespace="staging", outbox="billing", instance="a"}', values: '0x125'}
    promql_expr_test:
      - expr: *firing
        eval_time: 125m
        exp_samples:
          - {labels: '{alertname="OutboxReceiverLagging", severity="page", namespace="prod", outbox="billing", queue="kafka:orders"}', value: 1}
          - {labels: '{alertname="OutboxReceiverLagging", severity="ticket", namespace="prod", outbox="billing", queue="kafka:orders"}', value: 1}
          - {labels: '{alertname="OutboxReceiveGap", severity="page", namespace="prod", outbox="billing"}', value: 1}

  - name: a stale sample is compared within its outbox
    interval: 30s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="cut-off", instance="a"}', values: '1x30'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="cut-off", instance="b"}', values: '1x30'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="a"}', values: '1+30x30'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-2", instance="b"}', values: '1x30'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="cut-off", instance="a"}', values: '1+30x30'}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxSampleStale", severity="page", namespace="prod", outbox="cut-off"}', value: 1}
          - {labels: '{alertname="OutboxSampleStale", severity="ticket", job="outbox", namespace="prod", outbox="shard-2", instance="b"}', value: 1}

  - name: an outbox is absent if its dispatchers are down, gone, starting or were never there
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", outbox="healthy", instance="a"}', values: '1x20'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="healthy", instance="a"}', values: '1+30x20'}
      - {series: 'up{job="outbox", namespace="prod", outbox="healthy", instance="b"}', values: '0x20'}
      - {series: 'up{job="outbox", namespace="staging", outbox="gone", instance="a"}', values: '1x20'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="staging", outbox="gone", instance="a"}', values: '1+30x20'}
      - {series: 'up{job="outbox", namespace="prod", outbox="down", instance="a"}', values: '0x20'}
      - {series: 'up{job="outbox", namespace="prod", outbox="gone", instance="a"}', values: '1x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="gone", instance="a"}', values: '1+30x2 stale'}
      - {series: 'up{job="outbox", namespace="legacy", instance="a"}', values: '1x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="legacy", instance="a"}', values: '1+30x2 stale'}
      - {series: 'up{job="outbox", namespace="prod", outbox="starting", instance="a"}', values: '1x20'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="starting", instance="a"}', values: '0x20'}
      - {series: 'outbox:expected{namespace="prod", outbox="healthy"}', values: '1x20'}
      - {series: 'outbox:expected{namespace="prod", outbox="never"}', values: '1x20'}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="down"}', value: 1}
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="gone"}', value: 1}
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="starting"}', value: 1}
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="never"}', value: 1}
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="legacy"}', value: 1}

  - name: an outbox that was retired, or has been given a name, is not absent
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x20'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x20'}
      - {series: 'up{job="outbox", namespace="prod", instance="a"}', values: '1x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", instance="a"}', values: '1+30x2 stale'}
      - {series: 'up{job="outbox", namespace="prod", outbox="retired", instance="a"}', values: '1x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="retired", instance="a"}', values: '1+30x2 stale'}
      - {series: 'outbox:expected{namespace="prod", outbox="retired"}', values: '1 stale'}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []

  - name: the last outbox to disappear pages once, by name
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x2 stale'}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="shard-1"}', value: 1}

  - name: a working service is not absent
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", instance="a"}', values: '1x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.public", instance="a"}', values: '1+30x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.inbox", instance="a"}', values: '1+30x14'}
      # A replica that is down, and one that was replaced before it started.
      - {series: 'up{job="outbox", namespace="prod", instance="b"}', values: '1x2 0x11'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.inbox", instance="b"}', values: '1+30x2 stale'}
      - {series: 'up{job="outbox", namespace="prod", instance="c"}', values: '0x2 stale'}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples: []

  - name: a service that is down or gone pages by name
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", instance="a"}', values: '1x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.public", instance="a"}', values: '1+30x14'}
      - {series: 'up{job="outbox", namespace="prod", instance="b"}', values: '1x2 0x11'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="down.public", instance="b"}', values: '1+30x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="down.inbox", instance="b"}', values: '1+30x2 stale'}
      - {series: 'up{job="outbox", namespace="prod", instance="c"}', values: '1x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="gone.public", instance="c"}', values: '1+30x2 stale'}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="down.public"}', value: 1}
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="down.inbox"}', value: 1}
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="gone.public"}', value: 1}

  - name: one part of a service pages alone
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", instance="a"}', values: '1x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.public", instance="a"}', values: '1+30x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.gone", instance="a"}', values: '1+30x2 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.starting", instance="a"}', values: '0x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.failed", instance="a"}', values: '1x14'}
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="billing.gone"}', value: 1}
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="billing.starting"}', value: 1}
          - {labels: '{alertname="OutboxSampleStale", severity="page", namespace="prod", outbox="billing.failed"}', value: 1}

  - name: an unlisted service that never started pages unnamed
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", instance="a"}', values: '1x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.public", instance="a"}', values: '1+30x14'}
      - {series: 'up{job="outbox", namespace="prod", instance="b"}', values: '0x14'}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod"}', value: 1}

  - name: the list decides which parts are absent
    interval: 30s
    input_series:
      - {series: 'up{job="outbox", namespace="prod", instance="a"}', values: '1x14'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.public", instance="a"}', values: '1+30x14'}
      - {series: 'outbox:expected{namespace="prod", outbox="billing.public"}', values: '1x14'}
      - {series: 'outbox:expected{namespace="prod", outbox="billing.never"}', values: '1x14'}
      - {series: 'outbox:expected{namespace="prod", outbox="billing.retired"}', values: '1 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="billing.retired", instance="a"}', values: '1+30x2 stale'}
      # A replica that never started.
      - {series: 'up{job="outbox", namespace="prod", instance="b"}', values: '0x14'}
    promql_expr_test:
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OutboxDispatcherAbsent", severity="page", namespace="prod", outbox="billing.never"}', value: 1}

  - name: two outboxes under one name page, a rollout to another source does not
    interval: 30s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="shard-1", instance="a", source="s1", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="shard-1", instance="b", source="s2", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="staging", outbox="shard-1", instance="a", source="s3", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="staging", outbox="shard-1", instance="b", source="s3", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="tenant", instance="a", source="s4", database="shop", schema="one", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="tenant", instance="b", source="s4", database="shop", schema="two", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", instance="a", source="s5", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", instance="b", source="s6", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="rollout", instance="a", source="old", database="shop", schema="public", kind="outbox"}', values: '1x20 stale'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="rollout", instance="b", source="new", database="shop", schema="public", kind="outbox"}', values: '1x32'}
    promql_expr_test:
      - expr: *firing
        eval_time: 14m
        exp_samples: []
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="OutboxNameShared", severity="page", namespace="prod", outbox="shard-1"}', value: 1}
          - {labels: '{alertname="OutboxNameShared", severity="page", namespace="prod", outbox="tenant"}', value: 1}
          - {labels: '{alertname="OutboxNameShared", severity="page"}', value: 1}

  - name: a shared source pages on a shared queue, and is a ticket anywhere
    interval: 30s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="shard-1", instance="a", source="s1", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="q.fifo"}', values: '0x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="eu", outbox="shard-2", instance="a", source="s1", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="eu", outbox="shard-2", instance="a", queue="q.fifo"}', values: '0x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="staging", outbox="shard-1", instance="a", source="s1", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="test.fifo"}', values: '0x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="shard-3", instance="a", source="s3", database="shop", schema="public", kind="outbox"}', values: '1x32'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="prod", outbox="shard-3", instance="a", queue="q.fifo"}', values: '0x32'}
      - {series: 'outbox_source_info{job="outbox", namespace="prod", outbox="old-name", instance="a", source="s3", database="shop", schema="public", kind="outbox"}', values: '1x2 stale'}
      - {series: 'outbox_breaker_state{job="outbox", namespace="prod", outbox="old-name", instance="a", queue="q.fifo"}', values: '0x2 stale'}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="OutboxSourceShared", severity="page", namespace="prod", outbox="shard-1", source="s1", queue="q.fifo"}', value: 1}
          - {labels: '{alertname="OutboxSourceShared", severity="page", namespace="eu", outbox="shard-2", source="s1", queue="q.fifo"}', value: 1}
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="OutboxSourceShared", severity="page", namespace="prod", outbox="shard-1", source="s1", queue="q.fifo"}', value: 1}
          - {labels: '{alertname="OutboxSourceShared", severity="page", namespace="eu", outbox="shard-2", source="s1", queue="q.fifo"}', value: 1}
          - {labels: '{alertname="OutboxSourceShared", severity="ticket", namespace="prod", outbox="shard-1", source="s1"}', value: 1}
          - {labels: '{alertname="OutboxSourceShared", severity="ticket", namespace="eu", outbox="shard-2", source="s1"}', value: 1}
          - {labels: '{alertname="OutboxSourceShared", severity="ticket", namespace="staging", outbox="shard-1", source="s1"}', value: 1}

  - name: the working provider of one outbox hides no other's
    interval: 30s
    input_series:
      # The failing outbox.
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="handler:order.Charge", result="failed"}', values: '0+1x16'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="handler:order.Ship", result="published"}', values: '0+9x16'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", namespace="prod", outbox="shard-1", instance="a", queue="handler:order.Ship", bottleneck="handler"}', values: '1x16'}
      # Its neighbour.
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="handler:order.Charge", result="published"}', values: '0+9x16'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="handler:order.Ship", result="published"}', values: '0+9x16'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", namespace="prod", outbox="shard-2", instance="a", queue="handler:order.Ship", bottleneck="handler"}', values: '0x16'}
      # Its namesake in another namespace.
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="handler:order.Charge", result="published"}', values: '0+9x16'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="handler:order.Ship", result="published"}', values: '0+9x16'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", namespace="staging", outbox="shard-1", instance="a", queue="handler:order.Ship", bottleneck="handler"}', values: '0x16'}
    promql_expr_test:
      - expr: count without (alertstate) (ALERTS{alertstate="firing", queue=~"handler:.+"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxCallsFailing", severity="ticket", namespace="prod", outbox="shard-1", queue="handler:order.Charge"}', value: 1}
          - {labels: '{alertname="OutboxCallsAtLimit", severity="ticket", namespace="prod", outbox="shard-1", queue="handler:order.Ship"}', value: 1}

  - name: reconciliations are told apart by outbox and consumer
    interval: 30s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x50'}
      - {series: 'outbox_reconcile_interval_seconds{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="billing"}', values: '120x50'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="billing"}', values: '1x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="billing", kind="missing"}', values: '2x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="billing", kind="late"}', values: '2x50'}
      - {series: 'outbox_reconcile_interval_seconds{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="search"}', values: '120x50'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="search"}', values: '1+30x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="search", kind="missing"}', values: '0x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="search", kind="late"}', values: '0x50'}
      - {series: 'outbox_reconcile_interval_seconds{job="outbox-reconcile", namespace="prod", outbox="shard-2", consumer="billing"}', values: '120x50'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="outbox-reconcile", namespace="prod", outbox="shard-2", consumer="billing"}', values: '1+30x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="prod", outbox="shard-2", consumer="billing", kind="missing"}', values: '0x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="prod", outbox="shard-2", consumer="billing", kind="late"}', values: '0x50'}
      - {series: 'outbox_reconcile_interval_seconds{job="outbox-reconcile", namespace="staging", outbox="shard-1", consumer="billing"}', values: '120x50'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="outbox-reconcile", namespace="staging", outbox="shard-1", consumer="billing"}', values: '1+30x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="staging", outbox="shard-1", consumer="billing", kind="missing"}', values: '0x50'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", namespace="staging", outbox="shard-1", consumer="billing", kind="late"}', values: '0x50'}
      - {series: 'up{job="outbox-reconcile", namespace="prod", outbox="shard-3", consumer="billing"}', values: '0x50'}
      - {series: 'up{job="outbox-reconcile", namespace="prod", outbox="shard-3", consumer="search"}', values: '1x50'}
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="OutboxReconcileDifference", severity="page", job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="billing", kind="missing"}', value: 1}
          - {labels: '{alertname="OutboxReconcileDifference", severity="ticket", job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="billing", kind="late"}', value: 1}
          - {labels: '{alertname="OutboxReconcileStale", severity="ticket", job="outbox-reconcile", namespace="prod", outbox="shard-1", consumer="billing"}', value: 1}
          - {labels: '{alertname="OutboxReconcileStale", severity="ticket", job="outbox-reconcile", namespace="prod", outbox="shard-3", consumer="billing"}', value: 1}
    alert_rule_test:
      - eval_time: 1m
        alertname: OutboxReconcileDifference
        exp_alerts:
          - exp_labels: {severity: page, job: outbox-reconcile, namespace: prod, outbox: shard-1, consumer: billing, kind: missing}
            exp_annotations:
              summary: "shard-1: outbox-reconcile found missing messages at billing: 2."
              description: >-
                They are lost, or the consumer is far behind, in which case this resolves when they arrive.
                Either way, list them and store them in its inbox with
                `outbox reconcile --repair --reported --reason TEXT`.
                If the inbox discarded them before it took their event type, and does not need them, run
                `outbox acknowledge --event-type NAME --reason TEXT` on the inbox instead.
                Use an operator's login: both need the operator role, and the repair also the inbox's receiver role.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: ticket, job: outbox-reconcile, namespace: prod, outbox: shard-1, consumer: billing, kind: late}
            exp_annotations:
              summary: "shard-1: outbox-reconcile found late messages at billing: 2."
              description: Run `outbox reconcile`, which needs only the reader role, for their ids and the next steps.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/

  - name: a gate alert links to its own outbox's console
    interval: 30s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1+30x2'}
      - {series: 'outbox_gated_aggregates{job="outbox", namespace="prod", outbox="shard-1", instance="a"}', values: '1x2'}
    external_labels: {console_url: "https://{outbox}.{namespace}.example.com"}
    alert_rule_test:
      - eval_time: 1m
        alertname: OutboxGateOpened
        exp_alerts:
          - exp_labels: {severity: ticket, namespace: prod, outbox: shard-1}
            exp_annotations:
              summary: "shard-1: Gated aggregates: 1. An operator must resolve them."
              description: >-
                Other aggregates continue. Run `outbox blocked --by-cause`, which says what to check
                first. For some gates, a retry applies an effect twice.
              runbook_url: docs/operations/runbook.md#outboxgateopened
              console_url: https://shard-1.prod.example.com/causes
