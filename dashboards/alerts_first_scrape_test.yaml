# Events before a process's first scrape: promtool test rules dashboards/alerts_first_scrape_test.yaml
# A scrape every minute, and the notation of alerts_test.yaml. An anchor gives all counters the same values.
rule_files:
  - alerts.yaml
evaluation_interval: 1m

tests:
  - name: a new process alerts for an hour, even if it is scraped only once
    interval: 1m
    input_series:
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: &new '_x5 3 stale'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: *new}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: *new}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: *new}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: *new}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:a"}', values: *new}
    promql_expr_test:
      - eval_time: 5m
        expr: &firing count by (alertname, severity) (ALERTS{alertstate="firing", alertname!="OutboxDispatcherAbsent"})
        exp_samples: &all
          - {labels: '{alertname="OutboxDuplicatesPossible", severity="ticket"}', value: 1}
          - {labels: '{alertname="OutboxOrderGap", severity="ticket"}', value: 1}
          - {labels: '{alertname="OutboxOrderInversion", severity="page"}', value: 1}
          - {labels: '{alertname="OutboxStrandedHeads", severity="ticket"}', value: 1}
          - {labels: '{alertname="OutboxUnclassified", severity="ticket"}', value: 1}
          - {labels: '{alertname="OutboxUnsafeAttributes", severity="ticket"}', value: 1}
      - {eval_time: 63m, expr: *firing, exp_samples: *all}
      - {eval_time: 67m, expr: *firing, exp_samples: []}

  - name: so does one that returns at its old address after more than an hour
    interval: 1m
    input_series:
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: &back '0 stale _x68 3x5'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: *back}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: *back}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: *back}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: *back}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:a"}', values: *back}
    promql_expr_test:
      - {eval_time: 68m, expr: *firing, exp_samples: []}
      - {eval_time: 71m, expr: *firing, exp_samples: *all}

  - name: so does one that restarts between two scrapes, and counts as many as before
    interval: 1m
    input_series:
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: &same '3x135'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: *same}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: *same}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: *same}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: *same}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:a"}', values: *same}
      - {series: 'process_start_time_seconds{job="outbox", instance="a"}', values: '0x69 4190x65'}
    promql_expr_test:
      - {eval_time: 68m, expr: *firing, exp_samples: []}
      - {eval_time: 71m, expr: *firing, exp_samples: *all}
      - {eval_time: 128m, expr: *firing, exp_samples: *all}
      - {eval_time: 132m, expr: *firing, exp_samples: []}

  - name: a further event of an old process alerts
    interval: 1m
    input_series:
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: &further '3x69 4x5'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: *further}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: *further}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: *further}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: *further}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:a"}', values: *further}
      - {series: 'process_start_time_seconds{job="outbox", instance="a"}', values: '0x75'}
    promql_expr_test:
      - {eval_time: 68m, expr: *firing, exp_samples: []}
      - {eval_time: 71m, expr: *firing, exp_samples: *all}

  - name: old events stay old after a gap in the scrapes
    interval: 1m
    input_series:
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: &gap '3x4 stale _x64 3x5'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: *gap}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: *gap}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: *gap}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: *gap}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:a"}', values: *gap}
      - {series: 'process_start_time_seconds{job="outbox", instance="a"}', values: '0x4 stale _x64 0x5'}
    promql_expr_test:
      - {eval_time: 71m, expr: *firing, exp_samples: []}

  - name: old events stay old if another process starts
    interval: 1m
    input_series:
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: &old '3x75'}
      - {series: 'outbox_order_gaps_total{job="outbox", instance="a"}', values: *old}
      - {series: 'outbox_order_inversions_total{job="outbox", instance="a"}', values: *old}
      - {series: 'outbox_stranded_heads_total{job="outbox", instance="a"}', values: *old}
      - {series: 'outbox_outcomes_total{job="outbox", instance="a", class="unclassified"}', values: *old}
      - {series: 'outbox_unsafe_attribute_messages_total{job="outbox", instance="a", queue="sns:a"}', values: *old}
      - {series: 'process_start_time_seconds{job="outbox", instance="b"}', values: '_x70 4190x5'}
      - {series: 'process_start_time_seconds{job="outbox", namespace="staging", instance="a"}', values: '_x70 4190x5'}
    promql_expr_test:
      - {eval_time: 71m, expr: *firing, exp_samples: []}

  - name: the summary counts the events before and after the first scrape
    interval: 1m
    input_series:
      - {series: 'outbox_dedup_window_exceeded_total{job="outbox", instance="a"}', values: '3 3 5'}
    alert_rule_test:
      - eval_time: 2m
        alertname: OutboxDuplicatesPossible
        exp_alerts:
          - exp_labels: {severity: ticket}
            exp_annotations:
              summary: 'Messages resent after the deduplication window, within an hour: 5.'
              description: Consumers that do not deduplicate may have applied these messages twice.
              runbook_url: docs/operations/runbook.md#outboxduplicatespossible
              console_url: http://127.0.0.1:9470/

  - name: lost leases alert if each new process has some, but not if only one has
    interval: 1m
    input_series:
      - {series: 'outbox_lease_lost_total{job="outbox", outbox="replaced", instance="a"}', values: '1x3 stale'}
      - {series: 'outbox_lease_lost_total{job="outbox", outbox="replaced", instance="b"}', values: '_x4 1x3 stale'}
      - {series: 'outbox_lease_lost_total{job="outbox", outbox="replaced", instance="c"}', values: '_x8 1x3'}
      - {series: 'outbox_lease_lost_total{job="outbox", outbox="restarted", instance="d"}', values: '1x11'}
      - {series: 'process_start_time_seconds{job="outbox", instance="d"}', values: '0x3 230x3 470x3'}
      - {series: 'outbox_lease_lost_total{job="outbox", outbox="once", instance="e"}', values: '500x11'}
      - {series: 'process_start_time_seconds{job="outbox", instance="e"}', values: '0x11'}
    promql_expr_test:
      - eval_time: 11m
        expr: count by (outbox) (ALERTS{alertstate="firing", alertname="OutboxLeaseLost"})
        exp_samples:
          - {labels: '{outbox="replaced"}', value: 1}
          - {labels: '{outbox="restarted"}', value: 1}
