# Every alert fires when it should, and not just below that: promtool test rules dashboards/alerts_test.yaml
# A scrape every 15 s, so `0x8` is 2 minutes; `stale` is a scrape that found nobody, and `_` goes on from there. Time begins at 0.
# `outbox_sample_timestamp_seconds` of 0+15 is a sample that is always fresh; 600+0x is one that is never taken again.
# A window includes the sample at its very start in Prometheus 2, but not in 3. No assertion may depend on that sample: where the
# value in a summary would, query `ALERTS`.
rule_files:
  - alerts.yaml
evaluation_interval: 15s

tests:
  # ---------------------------------------------------------------------------------------------------------------------
  - name: an idle outbox is silent, and stays so, with a breaker that found nothing to probe with
    interval: 15s
    input_series:
      - {series: 'outbox_build_info{job="outbox", instance="a", version="0.1.0"}', values: '1x280'}
      - {series: 'outbox_max_attempts{job="outbox", instance="a"}', values: '12x280'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x280'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="a"}', values: '600000+1x280'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_unrouted_aggregate_types{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_expired_leases{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_highest_attempts{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_messages{job="outbox", instance="a", status="pending"}', values: '0x280'}
      - {series: 'outbox_lease_lost_total{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: '0x280'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="published"}', values: '7x280'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unavailable"}', values: '3x280'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: '0x280'}
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="orders.fifo"}', values: '2 1x280'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="orders.fifo", trouble="network"}', values: '3x280'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '7x280'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.005"}', values: '0+15x280'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.25"}', values: '0+15x280'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.5"}', values: '0+15x280'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="+Inf"}', values: '0+15x280'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OutboxDispatcherAbsent}
      - {eval_time: 70m, alertname: OutboxOldestPendingTooOld}
      - {eval_time: 70m, alertname: OutboxGateOpened}
      - {eval_time: 70m, alertname: OutboxGateTooOld}
      - {eval_time: 70m, alertname: OutboxExpiredLeases}
      - {eval_time: 70m, alertname: OutboxLeaseLost}
      - {eval_time: 70m, alertname: OutboxNotPublishing}
      - {eval_time: 70m, alertname: OutboxBreakerOpen}
      - {eval_time: 70m, alertname: OutboxNoRoute}
      - {eval_time: 70m, alertname: OutboxStrandedHeads}
      - {eval_time: 70m, alertname: OutboxClaimSlow}
      - {eval_time: 70m, alertname: OutboxAttemptsNearLimit}
      - {eval_time: 70m, alertname: OutboxPurgeStopped}
      - {eval_time: 70m, alertname: OutboxBacklogGrowing}
      - {eval_time: 70m, alertname: OutboxDispatcherAbsent}
      - {eval_time: 70m, alertname: OutboxSampleStale}
      - {eval_time: 70m, alertname: OutboxDuplicatesPossible}
      - {eval_time: 70m, alertname: OutboxUnclassified}
      - {eval_time: 70m, alertname: OutboxOrderGap}
      - {eval_time: 70m, alertname: OutboxOrderInversion}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: a message that is older than the promise for a minute pages
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x60'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '0+15x20 315x39'}
    alert_rule_test:
      - {eval_time: 5m45s, alertname: OutboxOldestPendingTooOld}
      - eval_time: 6m15s
        alertname: OutboxOldestPendingTooOld
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: The oldest undelivered message has waited for more than 5m 15s.
              description: >-
                The delivery target is 5 minutes. Check destinations, the database, failing messages
                and capacity.
              runbook_url: docs/operations/runbook.md#outboxoldestpendingtooold
              console_url: http://127.0.0.1:9470/

  - name: a release that crashes on every event pages, although its process is scraped between the crashes
    interval: 15s
    input_series:
      # In each minute, one scrape finds nobody. The events stay leased, and so none is due.
      - series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a", outbox="shop.inbox"}'
        values: '1+15x2 stale 60+15x2 stale 120+15x2 stale 180+15x2 stale 240+15x2 stale 300+15x2 stale 360+15x2 stale 420+15x2 stale'
      - series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a", outbox="shop.inbox"}'
        values: '1+15x2 stale 60+15x2 stale 120+15x2 stale 180+15x2 stale 240+15x2 stale 300+15x2 stale 360+15x2 stale 420+15x2 stale'
    promql_expr_test:
      - eval_time: 6m30s
        expr: &pages count by (alertname) (ALERTS{alertstate="firing", severity="page"})
        exp_samples: &too_old
          - {labels: '{alertname="OutboxOldestPendingTooOld"}', value: 1}
      - {eval_time: 6m45s, expr: *pages, exp_samples: *too_old}

  - name: such a release also pages if its process never lives until a scrape
    interval: 15s
    input_series:
      - {series: 'up{job="outbox", instance="a"}', values: '1x3 0x20'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a", outbox="shop.inbox"}', values: '1+15x3 stale'}
    promql_expr_test:
      - eval_time: 4m15s
        expr: *pages
        exp_samples:
          - {labels: '{alertname="OutboxDispatcherAbsent"}', value: 1}

  - name: a message that waits for exactly the promise, or was born old and is gone at once, does not
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x60'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '300x30 0 900x3 0x20'}
    alert_rule_test:
      - {eval_time: 7m, alertname: OutboxOldestPendingTooOld}
      - {eval_time: 8m30s, alertname: OutboxOldestPendingTooOld}

  - name: one dispatcher of two that has lost the database and believes what it saw last pages nobody
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x120'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0+15x8 120x112'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '0x120'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="b"}', values: '5+15x120'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", instance="a"}', values: '0x120'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", instance="b"}', values: '5+15x120'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", instance="a"}', values: '0x120'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", instance="b"}', values: '5000+15x120'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="a"}', values: '0x120'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="b"}', values: '700000x120'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="a"}', values: '0x120'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="b"}', values: '1x8 20x112'}
      - {series: 'outbox_expired_leases{job="outbox", instance="a"}', values: '0x120'}
      - {series: 'outbox_expired_leases{job="outbox", instance="b"}', values: '4x120'}
      - {series: 'outbox_max_attempts{job="outbox", instance="a"}', values: '12x120'}
      - {series: 'outbox_highest_attempts{job="outbox", instance="a"}', values: '0x120'}
      - {series: 'outbox_highest_attempts{job="outbox", instance="b"}', values: '11x120'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="published"}', values: '0x120'}
    alert_rule_test:
      - {eval_time: 25m, alertname: OutboxOldestPendingTooOld}
      - {eval_time: 25m, alertname: OutboxNotPublishing}
      - {eval_time: 25m, alertname: OutboxGateOpened}
      - {eval_time: 25m, alertname: OutboxGateTooOld}
      - {eval_time: 25m, alertname: OutboxExpiredLeases}
      - {eval_time: 25m, alertname: OutboxAttemptsNearLimit}
      - eval_time: 25m
        alertname: OutboxSampleStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: outbox, instance: b}
            exp_annotations:
              summary: b is 23m 0s behind the newest sample of the table.
              description: This dispatcher cannot query the database, but others can.
              runbook_url: docs/operations/runbook.md#outboxsamplestale
              console_url: http://127.0.0.1:9470/

  - name: a database that is down for everybody lets the last age grow, whatever it was
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x8 120x60'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0+15x7 105x61'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '0x7 0+15x60'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="b"}', values: '0x68'}
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="OutboxOldestPendingTooOld", alertstate="firing"})
        eval_time: 8m15s
        exp_samples: [{labels: '{severity="page"}', value: 1}]

  - name: dispatchers that live for half a minute and die do not hide an old message
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '600 615 stale _ 660 675 stale _ 720 735 stale _ 780'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '290 305 stale _ 350 365 stale _ 410 425 stale _ 470'}
    alert_rule_test:
      - {eval_time: 45s, alertname: OutboxOldestPendingTooOld}
      - eval_time: 1m45s
        alertname: OutboxOldestPendingTooOld
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: The oldest undelivered message has waited for more than 5m 50s.
              description: >-
                The delivery target is 5 minutes. Check destinations, the database, failing messages
                and capacity.
              runbook_url: docs/operations/runbook.md#outboxoldestpendingtooold
              console_url: http://127.0.0.1:9470/

  # ---------------------------------------------------------------------------------------------------------------------
  - name: the first dead message is a ticket at once, and until it is answered
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x240'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0+15x240'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="a"}', values: '0x3 1x76 0x160'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="b"}', values: '0x3 1x76 0x160'}
    alert_rule_test:
      - {eval_time: 45s, alertname: OutboxGateOpened}
      - eval_time: 1m
        alertname: OutboxGateOpened
        exp_alerts: &one_gate
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Gated aggregates: 1. An operator must resolve them.'
              description: >-
                Other aggregates continue. Run `outbox blocked --by-cause`, which says what to check
                first. For some gates, a retry applies an effect twice.
              runbook_url: docs/operations/runbook.md#outboxgateopened
              console_url: http://127.0.0.1:9470/causes
      - {eval_time: 20m, alertname: OutboxGateOpened, exp_alerts: *one_gate}
      - {eval_time: 26m, alertname: OutboxGateOpened}

  - name: a restart of the only dispatcher neither ends the alert for a gate nor begins its time anew
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x40 stale _x7 0x2 780+15x100'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="a"}', values: '12x40 stale _x7 0x2 12x100'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", instance="a"}', values: '1815+15x40 stale _x7 0x2 2580+15x100'}
    alert_rule_test:
      - eval_time: 11m
        alertname: OutboxGateOpened
        exp_alerts: &twelve_gates
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Gated aggregates: 12. An operator must resolve them.'
              description: >-
                Other aggregates continue. Run `outbox blocked --by-cause`, which says what to check
                first. For some gates, a retry applies an effect twice.
              runbook_url: docs/operations/runbook.md#outboxgateopened
              console_url: http://127.0.0.1:9470/causes
      - {eval_time: 12m45s, alertname: OutboxGateOpened, exp_alerts: *twelve_gates}
      - {eval_time: 14m, alertname: OutboxGateOpened, exp_alerts: *twelve_gates}
      - {eval_time: 14m45s, alertname: OutboxGateTooOld}
      - eval_time: 15m
        alertname: OutboxGateTooOld
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: A gate is unresolved, and its message is 45m 0s old.
              description: >-
                Its aggregate is blocked until an operator resolves it. Run `outbox blocked --by-cause`.
              runbook_url: docs/operations/runbook.md#outboxgatetooold
              console_url: http://127.0.0.1:9470/causes

  - name: an external label points alerts to a shared console
    interval: 15s
    external_labels: {console_url: 'https://tools.example.com/outbox/'}
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x8'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="a"}', values: '1x8'}
    alert_rule_test:
      - eval_time: 1m
        alertname: OutboxGateOpened
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Gated aggregates: 1. An operator must resolve them.'
              description: >-
                Other aggregates continue. Run `outbox blocked --by-cause`, which says what to check
                first. For some gates, a retry applies an effect twice.
              runbook_url: docs/operations/runbook.md#outboxgateopened
              console_url: https://tools.example.com/outbox/causes

  - name: ten new gates within a quarter of an hour page, nine do not, nor do old ones
    interval: 15s
    input_series:
      - {series: 'outbox_gated_aggregates{job="other", instance="a"}', values: '100x240'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '15x240'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="b"}', values: '100x240'}
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x240'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="a"}', values: '30x79 39x20 40x140'}
    alert_rule_test:
      - eval_time: 25m
        alertname: OutboxGateOpened
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Gated aggregates: 39. An operator must resolve them.'
              description: >-
                Other aggregates continue. Run `outbox blocked --by-cause`, which says what to check
                first. For some gates, a retry applies an effect twice.
              runbook_url: docs/operations/runbook.md#outboxgateopened
              console_url: http://127.0.0.1:9470/causes
      - eval_time: 25m15s
        alertname: OutboxGateOpened
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations: &forty
              summary: 'Gated aggregates: 40. An operator must resolve them.'
              description: >-
                Other aggregates continue. Run `outbox blocked --by-cause`, which says what to check
                first. For some gates, a retry applies an effect twice.
              runbook_url: docs/operations/runbook.md#outboxgateopened
              console_url: http://127.0.0.1:9470/causes
          - exp_labels: {severity: page}
            exp_annotations: &dying
              summary: 'Aggregates gated within 15 minutes: 10.'
              description: Run `outbox blocked --by-cause` for the common cause, and what to check first.
              runbook_url: docs/operations/runbook.md#outboxgateopened
              console_url: http://127.0.0.1:9470/causes
      - eval_time: 34m30s
        alertname: OutboxGateOpened
        exp_alerts:
          - {exp_labels: {severity: ticket}, exp_annotations: *forty}
          - {exp_labels: {severity: page}, exp_annotations: *dying}
      - eval_time: 35m
        alertname: OutboxGateOpened
        exp_alerts:
          - {exp_labels: {severity: ticket}, exp_annotations: *forty}

  - name: a gate pages a quarter of an hour after its message is half an hour old
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x300'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", instance="a"}', values: '0+15x300'}
    alert_rule_test:
      - {eval_time: 45m, alertname: OutboxGateTooOld}
      - eval_time: 45m15s
        alertname: OutboxGateTooOld
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: A gate is unresolved, and its message is 45m 15s old.
              description: >-
                Its aggregate is blocked until an operator resolves it. Run `outbox blocked --by-cause`.
              runbook_url: docs/operations/runbook.md#outboxgatetooold
              console_url: http://127.0.0.1:9470/causes

  - name: an old message that dies and is answered within ten minutes does not page
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x300'}
      - {series: 'outbox_oldest_gate_age_seconds{job="outbox", instance="a"}', values: '0x10 90000+15x38 0x200'}
    alert_rule_test:
      - {eval_time: 17m, alertname: OutboxGateTooOld}
      - {eval_time: 20m, alertname: OutboxGateTooOld}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: leases that nobody takes over are a ticket after ten minutes
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x100'}
      - {series: 'outbox_expired_leases{job="outbox", instance="a"}', values: '0x3 40x100'}
    alert_rule_test:
      - {eval_time: 10m45s, alertname: OutboxExpiredLeases}
      - eval_time: 11m
        alertname: OutboxExpiredLeases
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Leases have kept expiring for 10 minutes. Peak: 40.'
              description: Dispatchers are crashing repeatedly, or cannot claim.
              runbook_url: docs/operations/runbook.md#outboxexpiredleases
              console_url: http://127.0.0.1:9470/messages?state=processing

  - name: a death every four minutes is a ticket, and one or two deaths are none
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x200'}
      - {series: 'outbox_expired_leases{job="outbox", instance="a"}', values: '0x3 40 0x14 40 0x100 1 0x14 1 0x14 1 0x14 1 0x20'}
    alert_rule_test:
      - {eval_time: 9m, alertname: OutboxExpiredLeases}
      - {eval_time: 11m, alertname: OutboxExpiredLeases}
      - eval_time: 42m30s
        alertname: OutboxExpiredLeases
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Leases have kept expiring for 10 minutes. Peak: 1.'
              description: Dispatchers are crashing repeatedly, or cannot claim.
              runbook_url: docs/operations/runbook.md#outboxexpiredleases
              console_url: http://127.0.0.1:9470/messages?state=processing

  # ---------------------------------------------------------------------------------------------------------------------
  - name: leases that are lost again and again are a ticket, wherever, and across a restart
    interval: 15s
    input_series:
      - {series: 'outbox_lease_lost_total{job="outbox", instance="a"}', values: '0x3 1x12 2x12 0x4 1x80'}
      - {series: 'outbox_lease_lost_total{job="outbox", instance="b"}', values: '0x42 1x60'}
    alert_rule_test:
      - {eval_time: 10m45s, alertname: OutboxLeaseLost}
      - eval_time: 11m
        alertname: OutboxLeaseLost
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Leases have been lost repeatedly for 10 minutes. In the last 5: 2.'
              description: Check for a short lease, paused processes or hanging requests.
              runbook_url: docs/operations/runbook.md#outboxleaselost
              console_url: http://127.0.0.1:9470/

  - name: five hundred leases lost at once, as after a lost reply to a commit, are none
    interval: 15s
    input_series:
      - {series: 'outbox_lease_lost_total{job="outbox", instance="a"}', values: '0x10 500x100'}
    alert_rule_test:
      - {eval_time: 5m, alertname: OutboxLeaseLost}
      - {eval_time: 13m, alertname: OutboxLeaseLost}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: nothing is published while a message is due and nobody takes it
    interval: 15s
    input_series:
      - {series: 'outbox_outcomes_total{job="other", instance="x", class="published"}', values: '0+5x100'}
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x100'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", instance="a"}', values: '0x20 1+15x80'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="published"}', values: '9x100'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unavailable"}', values: '0x100'}
    alert_rule_test:
      - {eval_time: 8m, alertname: OutboxNotPublishing}
      - eval_time: 8m15s
        alertname: OutboxNotPublishing
        exp_alerts: &nothing_published
          - exp_labels: {severity: page}
            exp_annotations:
              summary: No message was accepted by any destination for over 2 minutes, although messages are due.
              description: >-
                Delivery has stopped. Check destinations, the database and dispatcher health.
              runbook_url: docs/operations/runbook.md#outboxnotpublishing
              console_url: http://127.0.0.1:9470/

  - name: nothing is published in an outage of a busy queue, in which each refused message is due anew
    interval: 15s
    input_series:
      - {series: 'outbox_outcomes_total{job="outbox", instance="b", class="unavailable"}', values: '0x100'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x100'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", instance="a"}', values: '5x100'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="published"}', values: '0+90x20 1800x80'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="b", class="published"}', values: '0+90x20 1800x80'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unavailable"}', values: '0x20 1x6 2x6 3x6 4x6 5x6'}
    alert_rule_test:
      - {eval_time: 8m30s, alertname: OutboxNotPublishing}
      - {eval_time: 9m, alertname: OutboxNotPublishing, exp_alerts: *nothing_published}

  - name: a message that was refused once and then skipped or scheduled for later does not
    interval: 15s
    input_series:
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="published"}', values: '9x100'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unavailable"}', values: '0x20 1x60'}
    alert_rule_test:
      - {eval_time: 7m, alertname: OutboxNotPublishing}
      - {eval_time: 7m30s, alertname: OutboxNotPublishing}
      - {eval_time: 9m, alertname: OutboxNotPublishing}

  - name: messages due for a minute exactly, one that a dispatcher could not send and another one could, and backoff do not
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x100'}
      - {series: 'outbox_oldest_due_age_seconds{job="outbox", instance="a"}', values: '60x40 0x60'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '0+15x100'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="published"}', values: '0x47 1x8 2x8 3x8 4x8'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="backoff"}', values: '0+1x100'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="b", class="published"}', values: '0x100'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="b", class="unavailable"}', values: '0x44 0+1x36'}
    alert_rule_test:
      - {eval_time: 9m, alertname: OutboxNotPublishing}
      - {eval_time: 13m, alertname: OutboxNotPublishing}
      - {eval_time: 19m, alertname: OutboxNotPublishing}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: a queue that takes nothing pages, although breakers are half open in between and one dispatcher starts anew
    interval: 15s
    input_series:
      - {series: 'outbox_end_to_end_seconds_count{job="other", instance="x", queue="orders.fifo"}', values: '0+5x80'}
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="orders.fifo"}', values: '0x19 2x5 1x5 0x2 2x40'}
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="orders.fifo"}', values: '0x80'}
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="payments.fifo"}', values: '0x80'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="orders.fifo", trouble="network"}', values: '0x19 1x5 2x5 0 1x4 2x4 3x40'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="payments.fifo", trouble="network"}', values: '0x80'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '0+5x19 95x60'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="payments.fifo"}', values: '0+5x80'}
    alert_rule_test:
      - {eval_time: 8m15s, alertname: OutboxBreakerOpen}
      - eval_time: 8m45s
        alertname: OutboxBreakerOpen
        exp_alerts:
          - exp_labels: {severity: page, queue: orders.fifo}
            exp_annotations:
              summary: 'Destination orders.fifo accepts nothing. Dispatchers with an open circuit breaker: 1.'
              description: >-
                Messages are safe and use no attempts. Delivery resumes once the cause is fixed.
              runbook_url: docs/operations/runbook.md#outboxbreakeropen
              console_url: http://127.0.0.1:9470/

  - name: an outage of a minute and a half does not, nor does what it leaves half open
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="orders.fifo"}', values: '0x20 2x5 1x100'}
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="orders.fifo"}', values: '0x20 2x5 0x100'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="orders.fifo", trouble="timeout"}', values: '0x20 1 2 3 4 5x100'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="b", queue="orders.fifo"}', values: '9x26 10x100'}
    alert_rule_test:
      - {eval_time: 6m30s, alertname: OutboxBreakerOpen}
      - {eval_time: 7m15s, alertname: OutboxBreakerOpen}
      - {eval_time: 9m, alertname: OutboxBreakerOpen}
      - {eval_time: 25m, alertname: OutboxBreakerOpen}

  - name: a breaker that opened for one message, which was then skipped, does not
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="orders.fifo"}', values: '0x20 2x4 1x60'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="orders.fifo", trouble="network"}', values: '0x20 1x80'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '9x100'}
    alert_rule_test:
      - {eval_time: 7m, alertname: OutboxBreakerOpen}
      - {eval_time: 7m30s, alertname: OutboxBreakerOpen}
      - {eval_time: 9m, alertname: OutboxBreakerOpen}

  - name: a queue that only throttles does not
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="orders.fifo"}', values: '1x80'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="orders.fifo", trouble="throttled"}', values: '0+1x80'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="orders.fifo", trouble="network"}', values: '0x80'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '9x80'}
    alert_rule_test:
      - {eval_time: 19m, alertname: OutboxBreakerOpen}

  - name: one dispatcher of two with a trouble of its own is a ticket, and not a page
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="c.fifo"}', values: '2x240'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="b", queue="c.fifo"}', values: '0x240'}
      - {series: 'outbox_end_to_end_seconds_count{job="other", instance="x", queue="c.fifo"}', values: '0+5x240'}
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="orders.fifo"}', values: '0x240'}
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="orders.fifo"}', values: '0x3 2 1x30 2 1x30 2 1x30'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="b", queue="orders.fifo", trouble="credentials"}', values: '0x3 1x31 2x31 3x31'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '1 2x27 3x27 4x27'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="b", queue="orders.fifo"}', values: '0x240'}
    alert_rule_test:
      - {eval_time: 15m45s, alertname: OutboxBreakerOpen}
      - eval_time: 16m
        alertname: OutboxBreakerOpen
        exp_alerts:
          - exp_labels: {severity: ticket, queue: orders.fifo, instance: b}
            exp_annotations:
              summary: Destination orders.fifo accepts messages, but the circuit breaker of b opens repeatedly.
              description: >-
                Check this dispatcher's credentials, network and clock, or look for intermittent
                outages. At a handler, one event type may be failing: see `outbox blocked`.
              runbook_url: docs/operations/runbook.md#outboxbreakeropen
              console_url: http://127.0.0.1:9470/

  - name: a replica whose breaker was open until a rollback replaced it is no ticket
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="orders.fifo"}', values: '0 2x28 stale'}
      - {series: 'outbox_breaker_openings_total{job="outbox", instance="b", queue="orders.fifo", trouble="credentials"}', values: '0 1x28 stale'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '0+5x80'}
    alert_rule_test:
      - {eval_time: 16m, alertname: OutboxBreakerOpen}

  - name: nor is a successor that has its address, and a closed breaker
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="orders.fifo"}', values: '0 2x28 0x50'}
      - {series: 'outbox_breaker_openings_total{job="outbox", instance="b", queue="orders.fifo", trouble="credentials"}', values: '0 1x28 0x50'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '0+5x80'}
    alert_rule_test:
      - {eval_time: 16m, alertname: OutboxBreakerOpen}

  - name: a restart after which the breaker opens again does not delay the ticket
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="orders.fifo"}', values: '0 2x28 stale _ 0 2x50'}
      - {series: 'outbox_breaker_openings_total{job="outbox", instance="b", queue="orders.fifo", trouble="credentials"}', values: '0 1x28 stale _ 0 1x50'}
      - {series: 'outbox_breaker_openings_total{job="outbox", instance="b", queue="orders.fifo", trouble="network"}', values: '0x29 stale _ 0x51'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '0+5x80'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="OutboxBreakerOpen", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{instance="b"}', value: 1}]

  - name: the slow claims of a replica that is gone are no ticket
    interval: 15s
    input_series:
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.25"}', values: '0+15x80'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.5"}', values: '0+15x80'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="+Inf"}', values: '0+15x80'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="b", le="0.25"}', values: '0x32 stale'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="b", le="0.5"}', values: '0+15x32 stale'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="b", le="+Inf"}', values: '0+15x32 stale'}
    alert_rule_test:
      - {eval_time: 16m, alertname: OutboxClaimSlow}

  - name: a breaker that opened once and stays half open for want of a message is no ticket
    interval: 15s
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="orders.fifo"}', values: '0x240'}
      - {series: 'outbox_breaker_state{job="outbox", instance="b", queue="orders.fifo"}', values: '0x3 2x12 1x200'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '0+5x240'}
    alert_rule_test:
      - {eval_time: 13m, alertname: OutboxBreakerOpen}
      - {eval_time: 16m, alertname: OutboxBreakerOpen}
      - {eval_time: 40m, alertname: OutboxBreakerOpen}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: first events of counters tell at once, and for an hour, in whichever process, and when that is gone
    interval: 15s
    input_series:
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: '0x40 1x5 stale'}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="b"}', values: '0x20 1x5 stale'}
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: '0x40 1x5 stale'}
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="b"}', values: '0x20 1x5 stale'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: '0x40 1x5 stale'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="b", class="unclassified"}', values: '0x20 1x5 stale'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="b", class="published"}', values: '0+5x300'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: '0x40 1x5 stale'}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: '0x40 1x5 stale'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="b"}', values: '0x20 1x5 stale'}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="b"}', values: '0x20 1x5 stale'}
    alert_rule_test:
      - {eval_time: 5m, alertname: OutboxStrandedHeads}
      - {eval_time: 5m, alertname: OutboxDuplicatesPossible}
      - {eval_time: 5m, alertname: OutboxUnclassified}
      - {eval_time: 5m, alertname: OutboxOrderGap}
      - {eval_time: 5m, alertname: OutboxOrderInversion}
      - eval_time: 5m15s
        alertname: OutboxStrandedHeads
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Stranded heads found within an hour: 1.'
              description: They have been unparked. Look for manual changes to outbox rows.
              runbook_url: docs/operations/runbook.md#outboxstrandedheads
              console_url: http://127.0.0.1:9470/
      - eval_time: 5m15s
        alertname: OutboxDuplicatesPossible
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Messages resent after the deduplication window, within an hour: 1.'
              description: Consumers that do not deduplicate may have applied these messages twice.
              runbook_url: docs/operations/runbook.md#outboxduplicatespossible
              console_url: http://127.0.0.1:9470/
      - eval_time: 5m15s
        alertname: OutboxUnclassified
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Unclassified failures within an hour: 1.'
              description: >-
                Each counts as an attempt. The message is retried when its lease expires, up to the
                attempt limit.
              runbook_url: docs/operations/runbook.md#outboxunclassified
              console_url: http://127.0.0.1:9470/
      - eval_time: 5m15s
        alertname: OutboxOrderGap
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Messages overtaken by a later one of their aggregate, within an hour: 1.'
              description: >-
                Caused by group batching. An inbox that waits for predecessors needs nothing. Other
                consumers have got these messages late, and may have dropped them.
              runbook_url: docs/operations/runbook.md#outboxordergap
              console_url: http://127.0.0.1:9470/
      - eval_time: 5m15s
        alertname: OutboxOrderInversion
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Messages committed after a later one of their aggregate was sent, within an hour: 1.'
              description: >-
                A producer writes without the order guard. Consumers store late messages until an
                operator admits them.
              runbook_url: docs/operations/runbook.md#outboxorderinversion
              console_url: http://127.0.0.1:9470/
      - eval_time: 64m
        alertname: OutboxStrandedHeads
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Stranded heads found within an hour: 2.'
              description: They have been unparked. Look for manual changes to outbox rows.
              runbook_url: docs/operations/runbook.md#outboxstrandedheads
              console_url: http://127.0.0.1:9470/
      - eval_time: 64m
        alertname: OutboxDuplicatesPossible
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Messages resent after the deduplication window, within an hour: 2.'
              description: Consumers that do not deduplicate may have applied these messages twice.
              runbook_url: docs/operations/runbook.md#outboxduplicatespossible
              console_url: http://127.0.0.1:9470/
      - eval_time: 64m
        alertname: OutboxUnclassified
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Unclassified failures within an hour: 2.'
              description: >-
                Each counts as an attempt. The message is retried when its lease expires, up to the
                attempt limit.
              runbook_url: docs/operations/runbook.md#outboxunclassified
              console_url: http://127.0.0.1:9470/
      - eval_time: 64m
        alertname: OutboxOrderGap
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Messages overtaken by a later one of their aggregate, within an hour: 2.'
              description: >-
                Caused by group batching. An inbox that waits for predecessors needs nothing. Other
                consumers have got these messages late, and may have dropped them.
              runbook_url: docs/operations/runbook.md#outboxordergap
              console_url: http://127.0.0.1:9470/
      - eval_time: 64m
        alertname: OutboxOrderInversion
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: 'Messages committed after a later one of their aggregate was sent, within an hour: 2.'
              description: >-
                A producer writes without the order guard. Consumers store late messages until an
                operator admits them.
              runbook_url: docs/operations/runbook.md#outboxorderinversion
              console_url: http://127.0.0.1:9470/
      - {eval_time: 73m, alertname: OutboxStrandedHeads}
      - {eval_time: 73m, alertname: OutboxDuplicatesPossible}
      - {eval_time: 73m, alertname: OutboxUnclassified}
      - {eval_time: 73m, alertname: OutboxOrderGap}
      - {eval_time: 73m, alertname: OutboxOrderInversion}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: slow claims of one dispatcher of ten are a ticket
    interval: 15s
    input_series:
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.25"}', values: '0+9896x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.5"}', values: '0+9896x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="+Inf"}', values: '0+9896x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="b", le="0.25"}', values: '0x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="b", le="0.5"}', values: '0+104x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="b", le="+Inf"}', values: '0+104x120'}
    alert_rule_test:
      - {eval_time: 15m, alertname: OutboxClaimSlow}
      - eval_time: 15m15s
        alertname: OutboxClaimSlow
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: The slowest 1% of claims take 259.6ms or more.
              description: Check database load, planner settings and long transactions.
              runbook_url: docs/operations/runbook.md#outboxclaimslow
              console_url: http://127.0.0.1:9470/

  - name: a few slow claims every eight minutes are a ticket
    interval: 15s
    input_series:
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.25"}', values: '0+15x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.5"}', values: '0+15x20 330+15x31 825+15x31 1320+15x31'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="+Inf"}', values: '0+15x20 330+15x31 825+15x31 1320+15x31'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OutboxClaimSlow}
    promql_expr_test:
      - expr: count by (severity) (ALERTS{alertname="OutboxClaimSlow", alertstate="firing"})
        eval_time: 20m15s
        exp_samples: [{labels: '{severity="ticket"}', value: 1}]

  - name: two minutes of slow claims are none
    interval: 15s
    input_series:
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.25"}', values: '0+15x200'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.5"}', values: '0+15x20 330+30x7 555+15x170'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="+Inf"}', values: '0+15x20 330+30x7 555+15x170'}
    alert_rule_test:
      - {eval_time: 17m, alertname: OutboxClaimSlow}
      - {eval_time: 21m, alertname: OutboxClaimSlow}
      - {eval_time: 25m, alertname: OutboxClaimSlow}

  - name: claims up to the bound, and nine slow ones in a thousand, are none
    interval: 15s
    input_series:
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.1"}', values: '0x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.25"}', values: '0+991x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="0.5"}', values: '0+1000x120'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="outbox", instance="a", le="+Inf"}', values: '0+1000x120'}
    alert_rule_test:
      - {eval_time: 29m, alertname: OutboxClaimSlow}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: nine attempts of the lowest limit are a ticket after a minute
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x80'}
      - {series: 'outbox_max_attempts{job="outbox", instance="a"}', values: '12x80'}
      - {series: 'outbox_max_attempts{job="outbox", instance="b"}', values: '20x80'}
      - {series: 'outbox_highest_attempts{job="outbox", instance="a"}', values: '8x19 9x60'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: OutboxAttemptsNearLimit}
      - {eval_time: 5m45s, alertname: OutboxAttemptsNearLimit}
      - eval_time: 6m
        alertname: OutboxAttemptsNearLimit
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: A message has used 9 attempts and may soon be dead.
              description: Fix the cause in its `last_error` before it becomes a gate.
              runbook_url: docs/operations/runbook.md#outboxattemptsnearlimit
              console_url: http://127.0.0.1:9470/causes

  - name: where two are all there is, the second is a ticket
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x80'}
      - {series: 'outbox_max_attempts{job="outbox", instance="a"}', values: '2x80'}
      - {series: 'outbox_highest_attempts{job="outbox", instance="a"}', values: '1x19 2x60'}
    alert_rule_test:
      - {eval_time: 4m45s, alertname: OutboxAttemptsNearLimit}
      - eval_time: 6m
        alertname: OutboxAttemptsNearLimit
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: A message has used 2 attempts and may soon be dead.
              description: Fix the cause in its `last_error` before it becomes a gate.
              runbook_url: docs/operations/runbook.md#outboxattemptsnearlimit
              console_url: http://127.0.0.1:9470/causes

  - name: where one attempt is all there is, a message on its way is none
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x80'}
      - {series: 'outbox_max_attempts{job="outbox", instance="a"}', values: '1x80'}
      - {series: 'outbox_highest_attempts{job="outbox", instance="a"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 15m, alertname: OutboxAttemptsNearLimit}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: a purge that did not come is a ticket two hours after it should have
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '15x600'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="b"}', values: '9000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '30+15x600'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="a"}', values: '691200+15x600'}
    alert_rule_test:
      - {eval_time: 2h, alertname: OutboxPurgeStopped}
      - eval_time: 2h15s
        alertname: OutboxPurgeStopped
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: The oldest done message is 8d 2h 0m 15s old; a purge should have deleted it.
              description: >-
                The purge is failing, or neither --retention nor a scheduled `outbox purge` is
                active. `outbox status` says if the messages are kept on purpose.
              runbook_url: docs/operations/runbook.md#outboxpurgestopped
              console_url: http://127.0.0.1:9470/

  - name: messages that a retention of 30 days keeps are no ticket, also beside a process that does not purge
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+60x125'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="a"}', values: '2678400x125'} # 31 days
      - {series: 'outbox_retention_seconds{job="outbox", instance="b"}', values: '2592000x125'} # 30 days
      - {series: 'outbox_retention_seconds{job="outbox", instance="c"}', values: '0x125'} # none
    alert_rule_test:
      - {eval_time: 2h5m, alertname: OutboxPurgeStopped}

  - name: a message that outlasts the shortest retention by over a day is a ticket
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+60x125'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="a"}', values: '172801x125'} # over 2 days
      - {series: 'outbox_retention_seconds{job="outbox", instance="a"}', values: '86400x125'} # 1 day
      - {series: 'outbox_retention_seconds{job="outbox", instance="b"}', values: '2592000x125'} # 30 days
    promql_expr_test:
      - expr: count(ALERTS{alertname="OutboxPurgeStopped", alertstate="firing"})
        eval_time: 2h5m
        exp_samples: [{labels: '{}', value: 1}]

  - name: without a retention, the limit is 8 days
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+60x125'}
      - {series: 'outbox_oldest_done_age_seconds{job="outbox", instance="a"}', values: '691201x125'} # over 8 days
      - {series: 'outbox_retention_seconds{job="outbox", instance="a"}', values: '0x125'} # none
    promql_expr_test:
      - expr: count(ALERTS{alertname="OutboxPurgeStopped", alertstate="firing"})
        eval_time: 2h5m
        exp_samples: [{labels: '{}', value: 1}]

  # ---------------------------------------------------------------------------------------------------------------------
  - name: an event type whose calls all fail is a ticket until one succeeds, unlike one whose calls fail in part
    interval: 15s
    input_series:
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Charge", result="failed"}', values: '0+1x60'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Charge", result="published"}', values: '5x40 6+1x19'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Ship", result="failed"}', values: '0+1x60'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Ship", result="published"}', values: '0+1x60'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler", result="failed"}', values: '0+1x60'}
    alert_rule_test:
      - {eval_time: 2m30s, alertname: OutboxCallsFailing}
      - eval_time: 4m
        alertname: OutboxCallsFailing
        exp_alerts:
          - exp_labels: {severity: ticket, queue: "handler:order.Charge"}
            exp_annotations:
              summary: Every call of handler:order.Charge fails or is deferred.
              description: Its provider may be down. Its events use no attempts, and other event types go on.
              runbook_url: docs/operations/runbook.md#outboxcallsfailing
              console_url: http://127.0.0.1:9470/
      - {eval_time: 11m, alertname: OutboxCallsFailing}

  - name: calls that failed and were then recorded are no ticket in a quiet service
    interval: 15s
    input_series:
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Charge", result="failed"}', values: '0 2 4x38'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Charge", result="published"}', values: '0 0 0 2x37'}
    alert_rule_test:
      - {eval_time: 4m30s, alertname: OutboxCallsFailing}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: an event type at its limit in every replica is a ticket, unless it is down
    interval: 15s
    input_series:
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="a", queue="handler:order.Charge", bottleneck="handler"}', values: '1x40'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="b", queue="handler:order.Charge", bottleneck="handler"}', values: '0.9x40'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Charge", result="published"}', values: '0+9x40'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="a", queue="handler:order.Ship", bottleneck="handler"}', values: '1x40'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="b", queue="handler:order.Ship", bottleneck="handler"}', values: '0.5x40'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Ship", result="published"}', values: '0+9x40'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="a", queue="handler:order.Mail", bottleneck="handler"}', values: '1x40'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="b", queue="handler:order.Mail", bottleneck="handler"}', values: '1x40'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler:order.Mail", result="published"}', values: '9x40'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="a", queue="handler", bottleneck="handler"}', values: '1x40'}
      - {series: 'outbox_bottleneck_ratio{job="outbox", instance="b", queue="handler", bottleneck="handler"}', values: '1x40'}
      - {series: 'outbox_publish_duration_seconds_count{job="outbox", instance="a", queue="handler", result="published"}', values: '0+9x40'}
    alert_rule_test:
      - {eval_time: 4m30s, alertname: OutboxCallsAtLimit}
      - eval_time: 6m
        alertname: OutboxCallsAtLimit
        exp_alerts:
          - exp_labels: {severity: ticket, queue: "handler:order.Charge"}
            exp_annotations:
              summary: handler:order.Charge is at its limit of calls in every replica.
              description: Its events wait in the table. The provider has become slower, or there are more events.
              runbook_url: docs/operations/runbook.md#outboxcallsatlimit
              console_url: http://127.0.0.1:9470/

  # ---------------------------------------------------------------------------------------------------------------------
  - name: a backlog that grows for three quarters of an hour is a ticket, estimated in steps or not
    interval: 15s
    input_series:
      - {series: 'outbox_messages{job="other", instance="a", status="pending"}', values: '90000x400'}
      - {series: 'outbox_waiting_behind_gates{job="other", instance="a"}', values: '9000x400'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '15x400'}
      - {series: 'outbox_messages{job="outbox", instance="b", status="pending"}', values: '70000x400'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", instance="b"}', values: '9000x400'}
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '9000000000x600'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '30+15x400'}
      - {series: 'outbox_messages{job="outbox", instance="a", status="pending"}', values: '500x60 1100+10x20 2000x40 3000x40 4000x40 5000x40'}
      - {series: 'outbox_messages{job="outbox", instance="a", status="done"}', values: '900000x400'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", instance="a"}', values: '0x400'}
    alert_rule_test:
      - {eval_time: 45m, alertname: OutboxBacklogGrowing}
      - eval_time: 45m15s
        alertname: OutboxBacklogGrowing
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: The backlog has grown for 45 minutes, to about 4k messages.
              description: Producers write faster than dispatchers deliver, so latency will rise.
              runbook_url: docs/operations/runbook.md#outboxbackloggrowing
              console_url: http://127.0.0.1:9470/

  - name: a thousand, a nightly batch, one that stays as it is, and what waits behind gates are none
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '15x960'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", instance="b"}', values: '90000x960'}
      - {series: 'outbox_waiting_behind_gates{job="other", instance="a"}', values: '90000x960'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '30+15x960'}
      - {series: 'outbox_messages{job="outbox", instance="a", status="pending"}', values: '951+0.25x196 0x23 90000-200x240 5000x240 5000+50x240'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", instance="a"}', values: '0x702 0+50x240'}
    alert_rule_test:
      - {eval_time: 49m, alertname: OutboxBacklogGrowing}
      - {eval_time: 85m, alertname: OutboxBacklogGrowing}
      - {eval_time: 110m, alertname: OutboxBacklogGrowing}
      - {eval_time: 170m, alertname: OutboxBacklogGrowing}
      - {eval_time: 230m, alertname: OutboxBacklogGrowing}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: no dispatcher for three minutes pages, and a restart of two minutes does not
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x7 stale _x7 241+15x8 stale'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OutboxDispatcherAbsent}
      - {eval_time: 9m, alertname: OutboxDispatcherAbsent}
      - eval_time: 9m15s
        alertname: OutboxDispatcherAbsent
        exp_alerts: &absent
          - exp_labels: {severity: page}
            exp_annotations:
              summary: No dispatcher has been active for 3 minutes.
              description: None is running, none completes startup, or Prometheus cannot reach them.
              runbook_url: docs/operations/runbook.md#outboxdispatcherabsent
              console_url: http://127.0.0.1:9470/

  - name: a dispatcher that is started again and again and never gets to work is absent
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0x2 stale 0x2 stale 0x2 stale 0x2 stale 0x2 stale'}
    alert_rule_test:
      - {eval_time: 3m, alertname: OutboxDispatcherAbsent, exp_alerts: *absent}

  - name: a dispatcher that runs and has never got a sample is absent, and not 50 years stale
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0x60'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OutboxSampleStale}
      - {eval_time: 10m, alertname: OutboxDispatcherAbsent, exp_alerts: *absent}

  - name: a dispatcher of another job is none of ours
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="a"}', values: '1+15x80'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OutboxDispatcherAbsent, exp_alerts: *absent}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: a table that nobody has sampled for five minutes pages once, and is no ticket for each
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '0+15x100'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x19 299x80'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0+15x19 285x80'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="new"}', values: '0x35'}
    alert_rule_test:
      - {eval_time: 9m45s, alertname: OutboxSampleStale}
      - eval_time: 10m
        alertname: OutboxSampleStale
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: The table was last sampled 5m 1s ago.
              description: Dispatchers cannot query the database. Table metrics are stale.
              runbook_url: docs/operations/runbook.md#outboxsamplestale
              console_url: http://127.0.0.1:9470/
      - eval_time: 20m
        alertname: OutboxSampleStale
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: The table was last sampled 15m 1s ago.
              description: Dispatchers cannot query the database. Table metrics are stale.
              runbook_url: docs/operations/runbook.md#outboxsamplestale
              console_url: http://127.0.0.1:9470/

  - name: a sample that is two minutes old exactly is not stale yet
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x20 300x80'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OutboxSampleStale}
      - eval_time: 10m15s
        alertname: OutboxSampleStale
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: The table was last sampled 5m 15s ago.
              description: Dispatchers cannot query the database. Table metrics are stale.
              runbook_url: docs/operations/runbook.md#outboxsamplestale
              console_url: http://127.0.0.1:9470/

  - name: a sample is not stale within two sample intervals
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1x30 1800x70'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '1x55 1800x45'}
      - {series: 'outbox_sample_interval_seconds{job="outbox", instance="a"}', values: '1800x100'}
      - {series: 'outbox_sample_interval_seconds{job="outbox", instance="b"}', values: '1800x100'}
    alert_rule_test:
      - {eval_time: 29m, alertname: OutboxSampleStale}
      - {eval_time: 50m, alertname: OutboxSampleStale}
      - eval_time: 94m
        alertname: OutboxSampleStale
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: The table was last sampled 1h 4m 0s ago.
              description: Dispatchers cannot query the database. Table metrics are stale.
              runbook_url: docs/operations/runbook.md#outboxsamplestale
              console_url: http://127.0.0.1:9470/

  - name: a failover of the database of four minutes does not, and nor do samples two minutes apart
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x20 300x15 540x7 660x7 780x7 900x7 1020x7'}
    alert_rule_test:
      - {eval_time: 9m, alertname: OutboxSampleStale}
      - {eval_time: 18m, alertname: OutboxSampleStale}

  - name: a dispatcher that is two minutes behind the others for ten is a ticket, one that is just behind is none
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '2000000000+15x80'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="just"}', values: '1999999880+15x80'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="behind"}', values: '1999999879+15x80'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="never"}', values: '0x80'}
    alert_rule_test:
      - {eval_time: 9m45s, alertname: OutboxSampleStale}
      - eval_time: 10m
        alertname: OutboxSampleStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: outbox, instance: behind}
            exp_annotations:
              summary: behind is 2m 1s behind the newest sample of the table.
              description: This dispatcher cannot query the database, but others can.
              runbook_url: docs/operations/runbook.md#outboxsamplestale
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: ticket, job: outbox, instance: never}
            exp_annotations:
              summary: never has never seen a sample of the table.
              description: This dispatcher cannot query the database, but others can.
              runbook_url: docs/operations/runbook.md#outboxsamplestale
              console_url: http://127.0.0.1:9470/

  # ---------------------------------------------------------------------------------------------------------------------
  - name: an aggregate type without a route pages after 2 minutes, and a dispatcher that has lost the database does not count
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x60'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0x60'}
      - {series: 'outbox_unrouted_aggregate_types{job="outbox", instance="a"}', values: '0x4 2x7 0 2x40'}
      - {series: 'outbox_unrouted_aggregate_types{job="outbox", instance="b"}', values: '1x60'}
    alert_rule_test:
      - {eval_time: 3m, alertname: OutboxNoRoute}
      - {eval_time: 5m, alertname: OutboxNoRoute}
      - eval_time: 6m
        alertname: OutboxNoRoute
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "Aggregate types without a route: 2. Their messages wait until one is added."
              description: >-
                A --route is missing, or a producer writes the wrong type. Run `outbox status`.
              runbook_url: docs/operations/runbook.md#outboxnoroute
              console_url: http://127.0.0.1:9470/causes

  # ---------------------------------------------------------------------------------------------------------------------
  - name: a minute of failing heads is a ticket
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x20'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="failing"}', values: '0x3 3x8 0x7'}
    alert_rule_test:
      - {eval_time: 1m45s, alertname: OutboxAggregatesBlocked}
      - eval_time: 2m
        alertname: OutboxAggregatesBlocked
        exp_alerts: &failing
          - exp_labels: {severity: ticket, state: failing}
            exp_annotations:
              summary: 'Aggregates blocked by a failing message: 3.'
              description: Run `outbox blocked --by-cause`, and fix the cause. Failing messages are retried.
              runbook_url: docs/operations/runbook.md#outboxaggregatesblocked
              console_url: http://127.0.0.1:9470/causes
      - {eval_time: 3m15s, alertname: OutboxAggregatesBlocked}

  - name: short failures are no ticket
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x20'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="failing"}', values: '3x3 0 3x3 0x10'}
    alert_rule_test:
      - {eval_time: 0s, alertname: OutboxAggregatesBlocked}
      - {eval_time: 45s, alertname: OutboxAggregatesBlocked}
      - {eval_time: 1m, alertname: OutboxAggregatesBlocked}
      - {eval_time: 1m15s, alertname: OutboxAggregatesBlocked}
      - {eval_time: 2m, alertname: OutboxAggregatesBlocked}
      - {eval_time: 2m15s, alertname: OutboxAggregatesBlocked}

  - name: an hour of deferrals or holds is a ticket
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="deferred"}', values: '2x244 0x5'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="held"}', values: '5x244 0x5'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="dead"}', values: '1x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="no_route"}', values: '1x250'}
    alert_rule_test:
      - {eval_time: 59m45s, alertname: OutboxAggregatesBlocked}
      - eval_time: 1h
        alertname: OutboxAggregatesBlocked
        exp_alerts: &waiting
          - exp_labels: {severity: ticket, state: deferred}
            exp_annotations:
              summary: 'Aggregates have been deferred for an hour. Now: 2.'
              description: Run `outbox blocked --by-cause` to see what they wait for.
              runbook_url: docs/operations/runbook.md#outboxaggregatesblocked
              console_url: http://127.0.0.1:9470/causes
          - exp_labels: {severity: ticket, state: held}
            exp_annotations:
              summary: 'Aggregates have been held for an hour. Now: 5.'
              description: Run `outbox blocked --by-cause` to see what they wait for.
              runbook_url: docs/operations/runbook.md#outboxaggregatesblocked
              console_url: http://127.0.0.1:9470/causes
      - {eval_time: 61m15s, alertname: OutboxAggregatesBlocked}

  - name: a scheduled head that blocks is a ticket after an hour
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="scheduled"}', values: '1x250'}
    alert_rule_test:
      - {eval_time: 59m45s, alertname: OutboxAggregatesBlocked}
      - eval_time: 1h
        alertname: OutboxAggregatesBlocked
        exp_alerts:
          - exp_labels: {severity: ticket, state: scheduled}
            exp_annotations:
              summary: 'Aggregates have been blocked by scheduled messages for an hour. Now: 1.'
              description: Run `outbox blocked --by-cause` to see what they wait for.
              runbook_url: docs/operations/runbook.md#outboxaggregatesblocked
              console_url: http://127.0.0.1:9470/causes

  - name: scheduled messages are no backlog
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+60x50'}
      - {series: 'outbox_messages{job="outbox", instance="a", status="pending"}', values: '2000+100x50'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", instance="a"}', values: '0x50'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '0x50'}
    alert_rule_test:
      - {eval_time: 50m, alertname: OutboxBacklogGrowing}

  - name: a minute at the order guard pages, and names the sessions
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x10'}
      - {series: 'outbox_longest_guard_wait_seconds{job="outbox", instance="a"}', values: '0+15x6 0x3'}
      - series: >-
          outbox_guard_wait_info{job="outbox", instance="a", aggregate="order-42", waiters="sessions 8, 9",
          holder="session 7 (role shop)"}
        values: '_ _ 1x4 stale'
    alert_rule_test:
      - {eval_time: 1m, alertname: OutboxGuardWait}
      - eval_time: 1m15s
        alertname: OutboxGuardWait
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: A transaction has waited for the order guard for 1m 15s.
              description: >-
                The guard of order-42 is held by session 7 (role shop). Waiting: sessions 8, 9. Run
                `outbox status`, and end the holder if it hangs.
              runbook_url: docs/operations/runbook.md#outboxguardwait
              console_url: http://127.0.0.1:9470/
      - {eval_time: 1m45s, alertname: OutboxGuardWait}

  - name: a released hold starts the hour again
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="held"}', values: '5x200 0 5x48'}
    alert_rule_test:
      - {eval_time: 61m, alertname: OutboxAggregatesBlocked}

  - name: a restart does not reset the hour
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x40 stale _x7 0x2 780+15x200'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="deferred"}', values: '2x40 stale _x7 0x2 2x200'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="held"}', values: '5x40 stale _x7 0x2 5x200'}
    alert_rule_test:
      - {eval_time: 1h, alertname: OutboxAggregatesBlocked, exp_alerts: *waiting}

  - name: a stale sample of blocked aggregates is ignored
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '30+15x250'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '15x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="failing"}', values: '0x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="a", state="held"}', values: '0x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="b", state="failing"}', values: '4x250'}
      - {series: 'outbox_blocked_aggregates{job="outbox", instance="b", state="held"}', values: '4x250'}
    alert_rule_test:
      - {eval_time: 61m, alertname: OutboxAggregatesBlocked}

  # ---------------------------------------------------------------------------------------------------------------------
  - name: whatever befalls another outbox is none of ours
    interval: 15s
    input_series:
      - {series: 'outbox_messages{job="outbox", instance="a", status="pending"}', values: '0x700'}
      - {series: 'outbox_waiting_behind_gates{job="outbox", instance="a"}', values: '0x700'}
      - {series: 'outbox_gated_aggregates{job="outbox", instance="a"}', values: '0x700'}
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="b.fifo"}', values: '0x700'}
      - {series: 'outbox_breaker_state{job="other", instance="a", queue="b.fifo"}', values: '2x700'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="b.fifo", trouble="network"}', values: '0+1x700'}
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="c.fifo"}', values: '1x700'}
      - {series: 'outbox_destination_trouble_total{job="other", instance="a", queue="c.fifo", trouble="network"}', values: '0+1x700'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="other", instance="a", le="0.5"}', values: '0x700'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x700'}
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="x"}', values: '0x700'}
      - {series: 'outbox_oldest_pending_age_seconds{job="outbox", instance="a"}', values: '0x700'}
      - {series: 'outbox_oldest_pending_age_seconds{job="other", instance="a"}', values: '9000x700'}
      - {series: 'outbox_oldest_due_age_seconds{job="other", instance="a"}', values: '9000x700'}
      - {series: 'outbox_oldest_gate_age_seconds{job="other", instance="a"}', values: '9000x700'}
      - {series: 'outbox_oldest_done_age_seconds{job="other", instance="a"}', values: '900000x700'}
      - {series: 'outbox_gated_aggregates{job="other", instance="a"}', values: '1x600 40x100'}
      - {series: 'outbox_unrouted_aggregate_types{job="other", instance="a"}', values: '1x700'}
      - {series: 'outbox_expired_leases{job="other", instance="a"}', values: '9x700'}
      - {series: 'outbox_max_attempts{job="outbox", instance="a"}', values: '12x700'}
      - {series: 'outbox_max_attempts{job="other", instance="a"}', values: '3x700'}
      - {series: 'outbox_highest_attempts{job="outbox", instance="a"}', values: '8x700'}
      - {series: 'outbox_highest_attempts{job="other", instance="a"}', values: '11x700'}
      - {series: 'outbox_messages{job="other", instance="a", status="pending"}', values: '5000+50x700'}
      - {series: 'outbox_waiting_behind_gates{job="other", instance="a"}', values: '0x700'}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="published"}', values: '0x700'}
      - {series: 'outbox_outcomes_total{job="other", instance="a", class="unavailable"}', values: '0+1x700'}
      - {series: 'outbox_outcomes_total{job="other", instance="a", class="unclassified"}', values: '0+1x700'}
      - {series: 'outbox_lease_lost_total{job="other", instance="a"}', values: '0+1x700'}
      - {series: 'outbox_stranded_heads_total{job="other", instance="a"}', values: '0+1x700'}
      - {series: 'outbox_order_gaps_total{job="other", instance="a"}', values: '0+1x700'}
      - {series: 'outbox_order_inversions_total{job="other", instance="a"}', values: '0+1x700'}
      - {series: 'outbox_dedup_window_exceeded_total{job="other", instance="a"}', values: '0+1x700'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="other", instance="a", le="0.25"}', values: '0x700'}
      - {series: 'outbox_claim_duration_seconds_bucket{job="other", instance="a", le="+Inf"}', values: '0+1x700'}
      - {series: 'outbox_breaker_state{job="other", instance="a", queue="orders.fifo"}', values: '2x700'}
      - {series: 'outbox_destination_trouble_total{job="other", instance="a", queue="orders.fifo", trouble="network"}', values: '0+1x700'}
      - {series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="orders.fifo", trouble="network"}', values: '0+1x700'}
      - {series: 'outbox_end_to_end_seconds_count{job="outbox", instance="a", queue="orders.fifo"}', values: '0+1x700'}
    alert_rule_test:
      - {eval_time: 155m, alertname: OutboxOldestPendingTooOld}
      - {eval_time: 155m, alertname: OutboxGateOpened}
      - {eval_time: 155m, alertname: OutboxGateTooOld}
      - {eval_time: 155m, alertname: OutboxExpiredLeases}
      - {eval_time: 155m, alertname: OutboxLeaseLost}
      - {eval_time: 155m, alertname: OutboxNotPublishing}
      - {eval_time: 155m, alertname: OutboxBreakerOpen}
      - {eval_time: 155m, alertname: OutboxNoRoute}
      - {eval_time: 155m, alertname: OutboxStrandedHeads}
      - {eval_time: 155m, alertname: OutboxClaimSlow}
      - {eval_time: 155m, alertname: OutboxAttemptsNearLimit}
      - {eval_time: 155m, alertname: OutboxPurgeStopped}
      - {eval_time: 155m, alertname: OutboxBacklogGrowing}
      - {eval_time: 155m, alertname: OutboxSampleStale}
      - {eval_time: 155m, alertname: OutboxDuplicatesPossible}
      - {eval_time: 155m, alertname: OutboxUnclassified}
      - {eval_time: 155m, alertname: OutboxOrderGap}
      - {eval_time: 155m, alertname: OutboxOrderInversion}

  - name: a route conflict fires after 10 minutes, and ends with the conflict
    interval: 15s
    input_series:
      - {series: 'outbox_route_conflicts{job="outbox", instance="a"}', values: '0x60'}
      - {series: 'outbox_route_conflicts{job="outbox", instance="b"}', values: '0x3 2x44 0x12'}
      - {series: 'outbox_route_conflicts{job="other", instance="a"}', values: '5x60'}
    alert_rule_test:
      - {eval_time: 10m45s, alertname: OutboxRouteConflict}
      - eval_time: 11m
        alertname: OutboxRouteConflict
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "Routes on which dispatchers have disagreed for 10 minutes: 2."
              description: >-
                Running dispatchers route one aggregate type to different destinations. Give all the
                same routes.
              runbook_url: docs/operations/runbook.md#outboxrouteconflict
              console_url: http://127.0.0.1:9470/
      - {eval_time: 13m, alertname: OutboxRouteConflict}

  - name: a paused database pages until it is confirmed
    interval: 15s
    input_series:
      - {series: 'outbox_paused{job="outbox", instance="a"}', values: '0x20'}
      - {series: 'outbox_paused{job="outbox", instance="b"}', values: '0x3 1x8 0x8'}
    alert_rule_test:
      - {eval_time: 1m45s, alertname: OutboxPaused}
      - eval_time: 2m
        alertname: OutboxPaused
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: The database may be a copy, so delivery is paused.
              description: Say whether it is the original. `outbox check` names the cause and the command.
              runbook_url: docs/operations/runbook.md#outboxpaused
              console_url: http://127.0.0.1:9470/
      - {eval_time: 4m, alertname: OutboxPaused}

  - name: a service under another job raises a ticket until it is relabelled
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="billing", outbox="billing.inbox", instance="a"}', values: '1+60x6 stale'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", outbox="billing.inbox", instance="a"}', values: '_x7 421+60x3'}
      - {series: 'outbox_sample_timestamp_seconds{job="other", instance="b"}', values: '1+60x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OutboxMetricsIncomplete}
      - eval_time: 6m
        alertname: OutboxMetricsIncomplete
        exp_alerts:
          - exp_labels: {severity: ticket, outbox: billing.inbox}
            exp_annotations:
              summary: "billing.inbox: Some or all alerts cannot see this service."
              description: Its metrics are not in the job `outbox`, or its application's recorder lacks our buckets.
              runbook_url: docs/operations/runbook.md#outboxmetricsincomplete
              console_url: http://127.0.0.1:9470/
      - {eval_time: 8m, alertname: OutboxMetricsIncomplete}

  - name: a shared inbox pages after 15 minutes, although its only pod is replaced
    interval: 15s
    input_series:
      - {series: 'outbox_inbox_shared{job="outbox", instance="old"}', values: '0x3 1x28 stale'}
      - {series: 'outbox_inbox_shared{job="outbox", instance="new"}', values: '_x37 0 1x34 0x16'}
    alert_rule_test:
      - {eval_time: 15m45s, alertname: OutboxInboxShared}
      - eval_time: 16m
        alertname: OutboxInboxShared
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: A service with other queues handles the same inbox, so each of them misses events.
              description: Run `outbox status`, which names both. Give each an inbox of its own.
              runbook_url: docs/operations/runbook.md#outboxinboxshared
              console_url: http://127.0.0.1:9470/
      - {eval_time: 21m, alertname: OutboxInboxShared}

  - name: an inbox that is shared during a rollout of 12 minutes is silent
    interval: 15s
    input_series:
      - {series: 'outbox_inbox_shared{job="outbox", instance="a"}', values: '1x48 0x20'}
      - {series: 'outbox_inbox_shared{job="other", instance="a"}', values: '1x68'}
    alert_rule_test:
      - {eval_time: 12m, alertname: OutboxInboxShared}
      - {eval_time: 15m, alertname: OutboxInboxShared}

  - name: a discarded event with a function pages at once, and for an hour after a restart
    interval: 1m
    input_series:
      - {series: 'outbox_discarded_with_function{job="outbox", instance="old"}', values: '0 0 1 2 stale'}
      - {series: 'outbox_discarded_with_function{job="outbox", instance="new"}', values: '_x5 0x60'}
      - {series: 'outbox_discarded_with_function{job="other", instance="a"}', values: '5x65'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OutboxEventsDiscarded}
      - eval_time: 3m
        alertname: OutboxEventsDiscarded
        exp_alerts: &discarded
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "The inbox has discarded events for which the service has a function: at least 2."
              description: Add their type to the inbox's list, and recover them before the producer purges them.
              runbook_url: docs/operations/runbook.md#outboxeventsdiscarded
              console_url: http://127.0.0.1:9470/
      - {eval_time: 62m, alertname: OutboxEventsDiscarded, exp_alerts: *discarded}
      - {eval_time: 64m, alertname: OutboxEventsDiscarded}

  - name: a discarded type raises a ticket until it is listed or acknowledged
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '60+60x20'}
      - {series: 'outbox_new_discarded_types{job="outbox", instance="a"}', values: '0 1x10 0x8'}
      # This replica has lost its database, and still exports an old count.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '1x20'}
      - {series: 'outbox_new_discarded_types{job="outbox", instance="b"}', values: '3x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: OutboxNewTypeDiscarded}
      - eval_time: 7m
        alertname: OutboxNewTypeDiscarded
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "The inbox discards event types that are neither listed nor acknowledged: 1."
              description: >-
                Later events of their aggregates are applied without them. Run `outbox status`. Then list each
                type and recover its events, or acknowledge it with the operator role.
              runbook_url: docs/operations/runbook.md#outboxnewtypediscarded
              console_url: http://127.0.0.1:9470/
      - {eval_time: 13m, alertname: OutboxNewTypeDiscarded}

  - name: an unsafe message behind an unknown filter is a ticket
    interval: 1m
    input_series:
      - series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:a"}'
        values: '0 1x3'
      - series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:b"}'
        values: '0 1x3'
    alert_rule_test:
      - eval_time: 2m
        alertname: OutboxUnsafeAttributes
        exp_alerts:
          - exp_labels: {severity: ticket, queue: "sns:a"}
            exp_annotations:
              summary: "Subscribers of sns:a may have missed messages within the last hour."
              description: >-
                SNS accepted unsafe attribute values, and the filters cannot be read.
              runbook_url: docs/operations/runbook.md#outboxunsafeattributes
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: ticket, queue: "sns:b"}
            exp_annotations:
              summary: "Subscribers of sns:b may have missed messages within the last hour."
              description: >-
                SNS accepted unsafe attribute values, and the filters cannot be read.
              runbook_url: docs/operations/runbook.md#outboxunsafeattributes
              console_url: http://127.0.0.1:9470/

  - name: unsafe messages of another job are no alert
    interval: 1m
    input_series:
      - series: 'outbox_unsafe_attribute_messages_total{job="other", instance="a", queue="sns:a"}'
        values: '0+5x3'
    alert_rule_test:
      - {eval_time: 3m, alertname: OutboxUnsafeAttributes}

  - name: a broken adoption pages until it is repaired, whatever a stale dispatcher reports
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+60x5'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0 60 120x3'}
      - {series: 'outbox_broken_adoptions{job="outbox", instance="a"}', values: '0 0 1 1 0 0'}
      - {series: 'outbox_broken_adoptions{job="outbox", instance="b"}', values: '0 0 1x3'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OutboxAdoptionBroken}
      - eval_time: 2m
        alertname: OutboxAdoptionBroken
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "Adopted tables whose new rows are not all forwarded: 1."
              description: A trigger, column or table has changed. Run `outbox status`.
              runbook_url: docs/operations/runbook.md#outboxadoptionbroken
              console_url: http://127.0.0.1:9470/
      - {eval_time: 5m, alertname: OutboxAdoptionBroken}

  - name: an inbox that is 5 minutes behind pages until it has caught up, whatever a stale dispatcher reports
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x40'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0+15x4 60x35'}
      - {series: 'outbox_oldest_owed_age_seconds{job="outbox", instance="a", queue="inbox:mail"}', values: '0+15x19 360x12 0x7'}
      - {series: 'outbox_oldest_owed_age_seconds{job="outbox", instance="b", queue="inbox:mail"}', values: '0+15x40'}
      - {series: 'outbox_oldest_owed_age_seconds{job="outbox", instance="a", queue="inbox:billing"}', values: '300x40'}
    alert_rule_test:
      - {eval_time: 5m30s, alertname: OutboxInboxBehind}
      - eval_time: 7m
        alertname: OutboxInboxBehind
        exp_alerts:
          - exp_labels: {severity: page, queue: "inbox:mail"}
            exp_annotations:
              summary: "inbox:mail has been owed a message for more than 6m 0s."
              description: It is down, slow, held or on no route. Run `outbox status`, which says why.
              runbook_url: docs/operations/runbook.md#outboxinboxbehind
              console_url: http://127.0.0.1:9470/
      - {eval_time: 9m, alertname: OutboxInboxBehind}

  - name: a waiting inbox pages until it resumes, whatever a stale dispatcher reports
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x24'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '0+15x4 60x19'}
      - {series: 'outbox_awaiting_restore{job="outbox", instance="a", queue="inbox:mail"}', values: '0x3 1x7 0x12'}
      - {series: 'outbox_awaiting_restore{job="outbox", instance="b", queue="inbox:mail"}', values: '0x3 1x20'}
      - {series: 'outbox_awaiting_restore{job="outbox", instance="a", queue="inbox:billing"}', values: '0x24'}
    alert_rule_test:
      - {eval_time: 45s, alertname: OutboxInboxAwaitingRestore}
      - eval_time: 1m
        alertname: OutboxInboxAwaitingRestore
        exp_alerts: &awaiting_restore
          - exp_labels: {severity: page, queue: "inbox:mail"}
            exp_annotations:
              summary: "inbox:mail waits for an operator after a failover or a restore."
              description: Run `outbox status`, which has the cause and the remedy.
              runbook_url: docs/operations/runbook.md#outboxinboxawaitingrestore
              console_url: http://127.0.0.1:9470/
      - {eval_time: 5m, alertname: OutboxInboxAwaitingRestore}

  - name: two live copies that respond in turn page without a break
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+15x5'}
      - {series: 'outbox_awaiting_restore{job="outbox", instance="a", queue="inbox:mail"}', values: '1 0 1 0 0 1'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OutboxInboxAwaitingRestore, exp_alerts: *awaiting_restore}

  - name: a healed loss is one ticket for an hour, also while its dispatcher is replaced
    interval: 1m
    input_series:
      - {series: 'outbox_healed_timestamp_seconds{job="outbox", instance="a", queue="inbox:mail"}', values: '0 0 100 stale'}
      - {series: 'outbox_healed_timestamp_seconds{job="outbox", instance="b", queue="inbox:mail"}', values: '_x5 100x57'}
      - {series: 'outbox_healed_timestamp_seconds{job="outbox", instance="b", queue="inbox:billing"}', values: '_x5 0x57'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OutboxInboxHealed}
      - eval_time: 2m
        alertname: OutboxInboxHealed
        exp_alerts: &healed
          - exp_labels: {severity: ticket, queue: "inbox:mail"}
            exp_annotations:
              summary: "inbox:mail has lost messages, and gets them again."
              description: Effects outside its database may happen twice. Run `outbox audit` for the period.
              runbook_url: docs/operations/runbook.md#outboxinboxhealed
              console_url: http://127.0.0.1:9470/
      - {eval_time: 4m, alertname: OutboxInboxHealed, exp_alerts: *healed}
      - {eval_time: 61m, alertname: OutboxInboxHealed, exp_alerts: *healed}
      - {eval_time: 62m, alertname: OutboxInboxHealed}

  - name: a loss that was healed before the first scrape is a ticket too
    interval: 1m
    input_series:
      - {series: 'outbox_healed_timestamp_seconds{job="outbox", instance="a", queue="inbox:mail"}', values: '_ 30'}
    alert_rule_test:
      - {eval_time: 1m, alertname: OutboxInboxHealed, exp_alerts: *healed}

  - name: a paused receiver pages, unless the pause is brief
    interval: 15s
    input_series:
      - {series: 'outbox_receiver_paused{job="outbox", instance="a"}', values: '1x3 0x15 1x19 0x12'}
    alert_rule_test:
      - {eval_time: 3m30s, alertname: OutboxReceiverPaused}
      - eval_time: 9m
        alertname: OutboxReceiverPaused
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: A receiver cannot move messages from its queue or topics into the inbox.
              description: >-
                Receiving, storing, deleting or committing offsets keeps failing. Its log names the cause.
              runbook_url: docs/operations/runbook.md#outboxreceiverpaused
              console_url: http://127.0.0.1:9470/
      - {eval_time: 12m, alertname: OutboxReceiverPaused}

  - name: a growing lag pages, and counts once however many receivers export it
    interval: 1m
    input_series:
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="a", queue="kafka:orders"}'
        values: '0+1000x22'
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="b", queue="kafka:orders"}'
        values: '0+1000x22'
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="a", queue="kafka:parcels"}'
        values: '20x22'
      - {series: 'outbox_received_total{job="outbox", instance="a", result="stored"}', values: '0+550x22'}
      - {series: 'outbox_received_total{job="outbox", instance="b", result="stored"}', values: '0+550x22'}
    alert_rule_test:
      - {eval_time: 19m, alertname: OutboxReceiverLagging}
      - eval_time: 22m
        alertname: OutboxReceiverLagging
        exp_alerts:
          - exp_labels: {severity: page, queue: "kafka:orders"}
            exp_annotations:
              summary: "The lag on kafka:orders has grown, or barely shrunk, for 15 minutes. Records waiting: 22k."
              description: >-
                Receivers are stuck, or slower than producers. Records that outlast the topic's
                retention are lost.
              runbook_url: docs/operations/runbook.md#outboxreceiverlagging
              console_url: http://127.0.0.1:9470/

  - name: a few stuck records page, until they are stored
    interval: 1m
    input_series:
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="a", queue="kafka:orders"}'
        values: '3x17 0x3'
      - {series: 'outbox_received_total{job="outbox", instance="a", result="stored"}', values: '7x17 10x3'}
    alert_rule_test:
      - {eval_time: 15m, alertname: OutboxReceiverLagging}
      - eval_time: 17m
        alertname: OutboxReceiverLagging
        exp_alerts:
          - exp_labels: {severity: page, queue: "kafka:orders"}
            exp_annotations:
              summary: "The lag on kafka:orders has grown, or barely shrunk, for 15 minutes. Records waiting: 3."
              description: >-
                Receivers are stuck, or slower than producers. Records that outlast the topic's
                retention are lost.
              runbook_url: docs/operations/runbook.md#outboxreceiverlagging
              console_url: http://127.0.0.1:9470/
      - {eval_time: 19m, alertname: OutboxReceiverLagging}

  - name: the steady lag of a busy topic is no alert
    interval: 1m
    input_series:
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="a", queue="kafka:orders"}'
        values: '40000x20'
      - {series: 'outbox_received_total{job="outbox", instance="a", result="stored"}', values: '0+10000x20'}
    alert_rule_test:
      - {eval_time: 20m, alertname: OutboxReceiverLagging}

  - name: a backlog that is being worked off is a ticket after 2 hours, and no page
    interval: 1m
    input_series:
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="a", queue="kafka:orders"}'
        values: '0 100000+100000x9 1000000-6000x120'
      - {series: 'outbox_received_total{job="outbox", instance="a", result="stored"}', values: '0+9000x131'}
    alert_rule_test:
      - {eval_time: 17m, alertname: OutboxReceiverLagging}
      - {eval_time: 30m, alertname: OutboxReceiverLagging}
      - {eval_time: 120m, alertname: OutboxReceiverLagging}
      - eval_time: 125m30s
        alertname: OutboxReceiverLagging
        exp_alerts:
          - exp_labels: {severity: ticket, queue: "kafka:orders"}
            exp_annotations:
              summary: "Receivers have been over 5 minutes behind on kafka:orders for 2 hours. Records waiting: 322k."
              description: >-
                Check that they will catch up before the topic's retention deletes records.
              runbook_url: docs/operations/runbook.md#outboxreceiverlagging
              console_url: http://127.0.0.1:9470/

  - name: a lag that shrinks too slowly to matter pages
    interval: 1m
    input_series:
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="a", queue="kafka:orders"}'
        values: '1000000-100x20'
      - {series: 'outbox_received_total{job="outbox", instance="a", result="stored"}', values: '0+3000x20'}
    alert_rule_test:
      - eval_time: 20m30s
        alertname: OutboxReceiverLagging
        exp_alerts:
          - exp_labels: {severity: page, queue: "kafka:orders"}
            exp_annotations:
              summary: "The lag on kafka:orders has grown, or barely shrunk, for 15 minutes. Records waiting: 998.1k."
              description: >-
                Receivers are stuck, or slower than producers. Records that outlast the topic's
                retention are lost.
              runbook_url: docs/operations/runbook.md#outboxreceiverlagging
              console_url: http://127.0.0.1:9470/

  - name: a replaced receiver does not delay the page
    interval: 1m
    input_series:
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="a", queue="kafka:orders"}'
        values: '9000x9 stale'
      - series: 'outbox_receiver_lag_messages{job="outbox", instance="b", queue="kafka:orders"}'
        values: '_x10 9000x10'
      - {series: 'outbox_received_total{job="outbox", instance="a", result="stored"}', values: '0+100x9 stale'}
      - {series: 'outbox_received_total{job="outbox", instance="b", result="stored"}', values: '_x10 0+100x10'}
    alert_rule_test:
      - eval_time: 17m
        alertname: OutboxReceiverLagging
        exp_alerts:
          - exp_labels: {severity: page, queue: "kafka:orders"}
            exp_annotations:
              summary: "The lag on kafka:orders has grown, or barely shrunk, for 15 minutes. Records waiting: 9k."
              description: >-
                Receivers are stuck, or slower than producers. Records that outlast the topic's
                retention are lost.
              runbook_url: docs/operations/runbook.md#outboxreceiverlagging
              console_url: http://127.0.0.1:9470/

  - name: unhandled events open a ticket, until they are resolved
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+60x40'}
      - {series: 'outbox_unhandled_events{job="outbox", instance="a"}', values: '0 3x30 0x9'}
    alert_rule_test:
      - {eval_time: 10m, alertname: OutboxUnhandledEvents}
      - eval_time: 20m
        alertname: OutboxUnhandledEvents
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: "A provider's events were skipped, because their type has no function: 3."
              description: Run `outbox status`, and unskip or acknowledge each type.
              runbook_url: docs/operations/runbook.md#outboxunhandledevents
              console_url: http://127.0.0.1:9470/
      - {eval_time: 35m, alertname: OutboxUnhandledEvents}

  - name: a gap pages once, until it is acknowledged
    interval: 1m
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '0+60x130'}
      - {series: 'outbox_receive_gaps{job="outbox", instance="a"}', values: '0 2x120 0x9'}
    alert_rule_test:
      - {eval_time: 0m, alertname: OutboxReceiveGap}
      - eval_time: 120m
        alertname: OutboxReceiveGap
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: "Records left Kafka before the inbox had read them. Gaps: 2."
              description: Run `outbox status`, resend what is missing, and run `outbox acknowledge`.
              runbook_url: docs/operations/runbook.md#outboxreceivegap
              console_url: http://127.0.0.1:9470/
      - {eval_time: 125m, alertname: OutboxReceiveGap}

  - name: an open breaker on a Kafka topic mentions repartitioning
    interval: 1m
    input_series:
      - {series: 'outbox_breaker_state{job="outbox", instance="a", queue="kafka:orders"}', values: '2x5'}
      - series: 'outbox_destination_trouble_total{job="outbox", instance="a", queue="kafka:orders", trouble="queue"}'
        values: '0+2x5'
    alert_rule_test:
      - eval_time: 5m
        alertname: OutboxBreakerOpen
        exp_alerts:
          - exp_labels: {severity: page, queue: "kafka:orders"}
            exp_annotations:
              summary: "Destination kafka:orders accepts nothing. Dispatchers with an open circuit breaker: 1."
              description: >-
                Messages are safe and use no attempts. Delivery resumes once the cause is fixed. If the
                topic's partition count or cluster has changed, that takes `outbox repartition`.
              runbook_url: docs/operations/runbook.md#outboxbreakeropen
              console_url: http://127.0.0.1:9470/

  - name: each kind of contradiction pages until it is resolved, unless a retry repairs it
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x32'}
      - {series: 'outbox_contradicted_messages{job="outbox", instance="a", kind="unapplied"}', values: '1x3 0x3 3x11 0x12'}
      - {series: 'outbox_contradicted_messages{job="outbox", instance="a", kind="refused"}', values: '0x11 1x15 0x4'}
    alert_rule_test:
      - {eval_time: 45s, alertname: OutboxHandlerContradiction}
      - {eval_time: 2m45s, alertname: OutboxHandlerContradiction}
      - eval_time: 4m
        alertname: OutboxHandlerContradiction
        exp_alerts:
          - exp_labels: {severity: page, kind: unapplied}
            exp_annotations:
              summary: "Messages for which the handler's response contradicts its record: 3 unapplied."
              description: Their effects may be missing. Run `outbox status`, and fix the handler.
              runbook_url: docs/operations/runbook.md#outboxhandlercontradiction
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: page, kind: refused}
            exp_annotations:
              summary: "Messages for which the handler's response contradicts its record: 1 refused."
              description: Their effects may be missing. Run `outbox status`, and fix the handler.
              runbook_url: docs/operations/runbook.md#outboxhandlercontradiction
              console_url: http://127.0.0.1:9470/
      - eval_time: 5m
        alertname: OutboxHandlerContradiction
        exp_alerts:
          - exp_labels: {severity: page, kind: refused}
            exp_annotations:
              summary: "Messages for which the handler's response contradicts its record: 1 refused."
              description: Their effects may be missing. Run `outbox status`, and fix the handler.
              runbook_url: docs/operations/runbook.md#outboxhandlercontradiction
              console_url: http://127.0.0.1:9470/
      - {eval_time: 7m, alertname: OutboxHandlerContradiction}

  - name: a contradiction in a stale sample does not page
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '2+15x12'}
      - {series: 'outbox_contradicted_messages{job="outbox", instance="a", kind="refused"}', values: '0x12'}
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="b"}', values: '1x12'}
      - {series: 'outbox_contradicted_messages{job="outbox", instance="b", kind="refused"}', values: '1x12'}
    alert_rule_test:
      - {eval_time: 3m, alertname: OutboxHandlerContradiction}

  - name: a difference alerts through a restart, until a run finds none
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", kind="missing"}', values: '0 2 stale _x9 0'}
      - {series: 'outbox_reconcile_differences{job="outbox-reconcile", kind="late"}', values: '0 1 stale _x9 0'}
    alert_rule_test:
      - {eval_time: 0m, alertname: OutboxReconcileDifference}
      - eval_time: 10m
        alertname: OutboxReconcileDifference
        exp_alerts:
          - exp_labels: {severity: page, job: outbox-reconcile, kind: missing}
            exp_annotations:
              summary: "outbox-reconcile found missing messages: 2."
              description: >-
                They are lost, or the consumer is far behind, in which case this resolves when they arrive.
                Either way, list them and store them in its inbox with
                `outbox reconcile --repair --reported --reason TEXT`.
                If the inbox discarded them before it took their event type, and does not need them, run
                `outbox acknowledge --event-type NAME --reason TEXT` on the inbox instead.
                Use an operator's login: both need the operator role, and the repair also the inbox's receiver role.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: ticket, job: outbox-reconcile, kind: late}
            exp_annotations:
              summary: "outbox-reconcile found late messages: 1."
              description: Run `outbox reconcile`, which needs only the reader role, for their ids and the next steps.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/
      - {eval_time: 13m, alertname: OutboxReconcileDifference}

  - name: while the consumer is down, the alert for missing messages says to start it first
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_differences{job="outbox", consumer="billing.inbox", kind="missing"}', values: '2x30'}
      - {series: 'outbox_reconcile_receivers_stopped{job="outbox", consumer="billing.inbox"}', values: '1x5 0x25'}
    alert_rule_test:
      - eval_time: 10m
        alertname: OutboxReconcileDifference
        exp_alerts:
          - exp_labels: {severity: page, job: outbox, consumer: billing.inbox, kind: missing, receivers: stopped}
            exp_annotations:
              summary: "Reconciliation found missing messages at billing.inbox: 2."
              description: >-
                The consumer's receivers are down, or were within the last 15 minutes, so these may all be in its queue.
                Start the consumer first, and let it empty its queue.
                Repair only what is still missing then, as the runbook describes.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxReconcileDifference"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="OutboxReconcileDifference", alertstate="firing", severity="page", job="outbox", consumer="billing.inbox", kind="missing"}', value: 1}

  - name: only missing messages suggest a repair, which names the inbox of outbox.toml
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_differences{job="outbox", outbox="orders.public", consumer="billing.inbox", kind="missing"}', values: '2'}
      - {series: 'outbox_reconcile_differences{job="outbox", outbox="orders.public", consumer="billing.inbox", kind="unknown"}', values: '1'}
    alert_rule_test:
      - eval_time: 1m
        alertname: OutboxReconcileDifference
        exp_alerts:
          - exp_labels: {severity: page, job: outbox, outbox: orders.public, consumer: billing.inbox, kind: missing}
            exp_annotations:
              summary: "orders.public: Reconciliation found missing messages at billing.inbox: 2."
              description: >-
                They are lost, or the consumer is far behind, in which case this resolves when they arrive.
                Either way, list them and store them in its inbox with
                `outbox reconcile --service billing.inbox --repair --reported --reason TEXT`.
                If the inbox discarded them before it took their event type, and does not need them, run
                `outbox acknowledge --event-type NAME --reason TEXT` on the inbox instead.
                Use an operator's login: both need the operator role, and the repair also the inbox's receiver role.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: page, job: outbox, outbox: orders.public, consumer: billing.inbox, kind: unknown}
            exp_annotations:
              summary: "orders.public: Reconciliation found unknown messages at billing.inbox: 1."
              description: Run `outbox reconcile`, which needs only the reader role, for their ids and the next steps.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/

  - name: a service's tickets name the producer and the consumer, and not the job
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_differences{job="outbox", outbox="orders.public", consumer="billing.inbox", kind="late"}', values: '1x20'}
      - {series: 'outbox_reconcile_interval_seconds{job="outbox", outbox="orders.public", consumer="billing.inbox"}', values: '60x20'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="outbox", outbox="orders.public", consumer="billing.inbox"}', values: '0x20'}
    alert_rule_test:
      - eval_time: 20m
        alertname: OutboxReconcileDifference
        exp_alerts:
          - exp_labels: {severity: ticket, job: outbox, outbox: orders.public, consumer: billing.inbox, kind: late}
            exp_annotations:
              summary: "orders.public: Reconciliation found late messages at billing.inbox: 1."
              description: Run `outbox reconcile`, which needs only the reader role, for their ids and the next steps.
              runbook_url: docs/operations/runbook.md#outboxreconciledifference
              console_url: http://127.0.0.1:9470/
      - eval_time: 20m
        alertname: OutboxReconcileStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: outbox, outbox: orders.public, consumer: billing.inbox}
            exp_annotations:
              summary: "orders.public: Reconciliation has no recent verdict on billing.inbox."
              description: A lost message would go unnoticed. Check the process and its log.
              runbook_url: docs/operations/runbook.md#outboxreconcilestale
              console_url: http://127.0.0.1:9470/

  - name: a replica that has stopped keeps no difference, also while its successor restarts
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_differences{job="outbox", instance="a", kind="missing"}', values: '2 2 stale'}
      - {series: 'outbox_reconcile_differences{job="outbox", instance="b", kind="missing"}', values: '2 2 2 0 0 stale'}
    alert_rule_test:
      - {eval_time: 3m, alertname: OutboxReconcileDifference}
      - {eval_time: 7m, alertname: OutboxReconcileDifference}

  - name: each kind of comparison is overdue by its own interval
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_interval_seconds{job="short overdue"}', values: '86400x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="short overdue"}', values: '0x30'}
      - {series: 'outbox_reconcile_short_interval_seconds{job="short overdue"}', values: '60x30'}
      - {series: 'outbox_reconcile_short_timestamp_seconds{job="short overdue"}', values: '0x30'}
      - {series: 'outbox_reconcile_interval_seconds{job="full overdue"}', values: '120x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="full overdue"}', values: '0x30'}
      - {series: 'outbox_reconcile_short_interval_seconds{job="full overdue"}', values: '60x30'}
      - {series: 'outbox_reconcile_short_timestamp_seconds{job="full overdue"}', values: '0+60x30'}
      - {series: 'outbox_reconcile_interval_seconds{job="healthy"}', values: '86400x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="healthy"}', values: '0x30'}
      - {series: 'outbox_reconcile_short_interval_seconds{job="healthy"}', values: '60x30'}
      - {series: 'outbox_reconcile_short_timestamp_seconds{job="healthy"}', values: '0+60x30'}
      - {series: 'outbox_reconcile_short_interval_seconds{job="turned off", instance="a"}', values: '60 60 stale'}
      - {series: 'outbox_reconcile_short_timestamp_seconds{job="turned off", instance="a"}', values: '0 60 stale'}
      - {series: 'outbox_reconcile_short_interval_seconds{job="turned off", instance="b"}', values: '0x30'}
    alert_rule_test:
      - eval_time: 25m
        alertname: OutboxReconcileStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: short overdue}
            exp_annotations:
              summary: "short overdue has no recent verdict."
              description: A lost message would go unnoticed. Check the process and its log.
              runbook_url: docs/operations/runbook.md#outboxreconcilestale
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: ticket, job: full overdue}
            exp_annotations:
              summary: "full overdue has no recent verdict."
              description: A lost message would go unnoticed. Check the process and its log.
              runbook_url: docs/operations/runbook.md#outboxreconcilestale
              console_url: http://127.0.0.1:9470/

  - name: a stale reconciliation names the variable that its URL is missing from, unless another replica has that
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_url_missing{job="outbox", outbox="shop.public", variable=""}', values: '0x30'}
      - {series: 'outbox_reconcile_url_missing{job="outbox", outbox="shop.public", consumer="bank.inbox", variable="BANK_DATABASE_URL"}', values: '1x30'}
      - {series: 'outbox_reconcile_interval_seconds{job="outbox", outbox="shop.public", consumer="bank.inbox"}', values: '120x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="outbox", outbox="shop.public", consumer="bank.inbox"}', values: '0x30'}
      - {series: 'outbox_reconcile_short_interval_seconds{job="outbox", outbox="shop.public", consumer="bank.inbox"}', values: '60x30'}
      - {series: 'outbox_reconcile_short_timestamp_seconds{job="outbox", outbox="shop.public", consumer="bank.inbox"}', values: '0x30'}
      - {series: 'outbox_reconcile_url_missing{job="mixed", instance="a", variable="BANK_DATABASE_URL"}', values: '1x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="mixed", instance="a"}', values: '0x30'}
      - {series: 'outbox_reconcile_interval_seconds{job="mixed", instance="b"}', values: '120x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="mixed", instance="b"}', values: '60+60x30'}
    alert_rule_test:
      - eval_time: 25m
        alertname: OutboxReconcileStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: outbox, outbox: shop.public, consumer: bank.inbox, variable: BANK_DATABASE_URL}
            exp_annotations:
              summary: "shop.public: Reconciliation has no recent verdict on bank.inbox."
              description: A lost message would go unnoticed. Give the producer the URL of the consumer's database in BANK_DATABASE_URL.
              runbook_url: docs/operations/runbook.md#outboxreconcilestale
              console_url: http://127.0.0.1:9470/

  - name: a reconciliation is stale if it fails, disappears or never starts
    interval: 1m
    input_series:
      - {series: 'outbox_reconcile_interval_seconds{job="outbox"}', values: '0x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="outbox"}', values: '0x30'}
      - {series: 'outbox_reconcile_interval_seconds{job="healthy"}', values: '120x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="healthy"}', values: '0+60x30'}
      - {series: 'outbox_reconcile_interval_seconds{job="failing"}', values: '120x30'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="failing"}', values: '0x30'}
      - {series: 'outbox_reconcile_interval_seconds{job="gone"}', values: '120 120 stale'}
      - {series: 'outbox_reconcile_timestamp_seconds{job="gone"}', values: '0 60 stale'}
      - {series: 'up{job="outbox-reconcile"}', values: '0x30'}
    alert_rule_test:
      - {eval_time: 14m, alertname: OutboxReconcileStale}
      - eval_time: 25m
        alertname: OutboxReconcileStale
        exp_alerts:
          - exp_labels: {severity: ticket, job: failing}
            exp_annotations:
              summary: "failing has no recent verdict."
              description: A lost message would go unnoticed. Check the process and its log.
              runbook_url: docs/operations/runbook.md#outboxreconcilestale
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: ticket, job: gone}
            exp_annotations:
              summary: "gone has no recent verdict."
              description: A lost message would go unnoticed. Check the process and its log.
              runbook_url: docs/operations/runbook.md#outboxreconcilestale
              console_url: http://127.0.0.1:9470/
          - exp_labels: {severity: ticket, job: outbox-reconcile}
            exp_annotations:
              summary: "outbox-reconcile has no recent verdict."
              description: A lost message would go unnoticed. Check the process and its log.
              runbook_url: docs/operations/runbook.md#outboxreconcilestale
              console_url: http://127.0.0.1:9470/

  # ---------------------------------------------------------------------------------------------------------------------
  - name: a wait pages within two minutes even with the slowest samples and scrapes, and clears with its end
    interval: 30s
    input_series:
      # It begins at 2 s, and each scrape finds a sample that is 18 s old.
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a", outbox="billing.inbox"}', values: '1+30x8'}
      - {series: 'outbox_oldest_wait_age_seconds{job="outbox", instance="a", outbox="billing.inbox"}', values: '0 10+30x3 0x3'}
    alert_rule_test:
      - {eval_time: 1m15s, alertname: OutboxPredecessorMissing}
      - eval_time: 1m30s
        alertname: OutboxPredecessorMissing
        exp_alerts:
          - exp_labels: {severity: page, outbox: billing.inbox}
            exp_annotations:
              summary: 'billing.inbox: An aggregate has waited for a missing message for 1m 10s.'
              description: >-
                Other aggregates continue. Run `outbox blocked --service billing.inbox --by-cause`, which names
                the message and the command that brings it back.
              runbook_url: docs/operations/runbook.md#outboxpredecessormissing
              console_url: http://127.0.0.1:9470/
      - {eval_time: 2m30s, alertname: OutboxPredecessorMissing}

  - name: short waits raise nothing, even if every sample finds one
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x80'}
      - {series: 'outbox_waiting_aggregates{job="outbox", instance="a"}', values: '50x80'}
      - {series: 'outbox_oldest_wait_age_seconds{job="outbox", instance="a"}', values: '40x80'}
    promql_expr_test:
      - {eval_time: 20m, expr: 'count_over_time(ALERTS{alertname="OutboxPredecessorMissing"}[20m])'}

  - name: a restart does not clear the page for a wait
    interval: 15s
    input_series:
      - {series: 'outbox_sample_timestamp_seconds{job="outbox", instance="a"}', values: '1+15x4 stale _ 0 120+15x4'}
      - {series: 'outbox_oldest_wait_age_seconds{job="outbox", instance="a"}', values: '60+15x4 stale _ 0 180+15x4'}
    promql_expr_test:
      - eval_time: 1m30s
        expr: &wait_pages count(ALERTS{alertname="OutboxPredecessorMissing", alertstate="firing"})
        exp_samples: [{labels: '{}', value: 1}]
      - {eval_time: 1m45s, expr: *wait_pages, exp_samples: [{labels: '{}', value: 1}]}

  - name: a message without a link is a ticket for an hour
    interval: 15s
    input_series:
      - {series: 'outbox_unlinked_messages_total{job="outbox", instance="a", queue="orders.fifo"}', values: '0x8 2x280'}
    alert_rule_test:
      - {eval_time: 2m, alertname: OutboxUnlinkedMessages}
      - eval_time: 3m
        alertname: OutboxUnlinkedMessages
        exp_alerts:
          - exp_labels: {severity: ticket, queue: orders.fifo}
            exp_annotations:
              summary: 'Messages sent to orders.fifo without a link to their predecessor, within an hour: 2.'
              description: They have too many headers or bytes, so a loss before one of them can break the order.
              runbook_url: docs/operations/runbook.md#outboxunlinkedmessages
              console_url: http://127.0.0.1:9470/
      - {eval_time: 65m, alertname: OutboxUnlinkedMessages}
