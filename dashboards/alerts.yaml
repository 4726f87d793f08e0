# Alerts for any number of outboxes and inboxes, for Prometheus 2.42 or later. See
# docs/operations/runbook.md and docs/reference/metrics.md.
# Test with: promtool test rules dashboards/*_test.yaml
#
# * The scrape job is named `outbox`. Scrape every 15 to 30 s, so that a 2-minute window has several
#   samples. An application with a job of its own relabels only the series `outbox_*`, so no rule
#   selects the metrics of a process by job. See docs/guides/existing-application.md.
# * The target labels `namespace` and `outbox` identify an outbox, so every aggregation and match
#   keeps both. A single outbox needs neither. See "Several outboxes" in docs/operations/monitoring.md.
# * `outbox run --service NAME` labels its own metrics with outbox="SERVICE.SCHEMA". Its target must have no
#   `outbox`, so its `up` has none.
# * `page` means act now, `ticket` within working hours. Thresholds assume a delivery target of
#   5 minutes; for another target, change the 300 first.
# * A dispatcher that loses the database exports stale table metrics with rising ages. So rules use
#   each outbox's newest sample, which `topk` selects. If all lose it, the rising ages are correct.
#   `max` drops `instance`, whose changes would reset `for`.
# * Counters are summed after `increase` to survive restarts. But `increase` misses what a process
#   counts before its first scrape. So a rule for rare events takes a counter's whole value if the
#   counter was zero or absent before the window, or if its process started within the window. The
#   former looks back a day, so that a gap in the scrapes does not make old events new.
# * An age counts from when a message first became due: its creation, unless it was scheduled.
# * Every alert links to the page of `outbox console` that explains it. Set the external label
#   `console_url` to the console's URL, in which `{outbox}` and `{namespace}` stand for the alert's
#   labels. The first rule that links to a page defines its YAML anchor: keep it if you delete the rule.
# * An outage fires OutboxBreakerOpen, OutboxNotPublishing and OutboxOldestPendingTooOld for every
#   outbox that it affects. Group by `namespace` in Alertmanager to get one page.
groups:
  - name: outbox
    rules:
      # The delivery target itself. A long producer transaction makes a message look old for one
      # sample, so the age must last a minute. `min_over_time` survives dispatcher restarts, which
      # would reset `for`.
      - alert: OutboxOldestPendingTooOld
        expr: |
          min_over_time(
            max by (namespace, outbox) (
              outbox_oldest_pending_age_seconds{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )[1m:15s]
          ) > 300
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The oldest undelivered message has waited for
            more than {{ $value | humanizeDuration }}.
          description: >-
            The delivery target is 5 minutes. Check destinations, the database, failing messages and
            capacity.
          runbook_url: docs/operations/runbook.md#outboxoldestpendingtooold
          console_url: &overview >-
            {{ or $externalLabels.console_url "http://127.0.0.1:9470"
            | reReplaceAll "/+$" ""
            | reReplaceAll "[{]outbox[}]" $labels.outbox
            | reReplaceAll "[{]namespace[}]" $labels.namespace }}/

      # No `for`: a gate never resolves itself. OutboxGateTooOld escalates to a page. The 5-minute
      # window bridges a restart of all dispatchers.
      - alert: OutboxGateOpened
        expr: |
          max_over_time(
            max by (namespace, outbox) (
              outbox_gated_aggregates{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )[5m:15s]
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Gated aggregates: {{ $value }}. An operator
            must resolve them.
          description: >-
            Other aggregates continue. Run `outbox blocked --by-cause`, which says what to check
            first. For some gates, a retry applies an effect twice.
          runbook_url: docs/operations/runbook.md#outboxgateopened
          console_url: &causes >-
            {{ or $externalLabels.console_url "http://127.0.0.1:9470"
            | reReplaceAll "/+$" ""
            | reReplaceAll "[{]outbox[}]" $labels.outbox
            | reReplaceAll "[{]namespace[}]" $labels.namespace }}/causes

      # Ten new gates suggest a bad producer release or a queue change. Subtracting the 15-minute
      # minimum ignores existing gates; `> 0` ignores restarted dispatchers that have no sample yet.
      - alert: OutboxGateOpened
        expr: |
          max by (namespace, outbox) (
            outbox_gated_aggregates{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          )
          -
          min_over_time(
            max by (namespace, outbox) (
              outbox_gated_aggregates{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} > 0)
            )[15m:15s]
          ) >= 10
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Aggregates gated within 15 minutes:
            {{ $value }}.
          description: Run `outbox blocked --by-cause` for the common cause, and what to check first.
          runbook_url: docs/operations/runbook.md#outboxgateopened
          console_url: *causes

      # The age is that of the message, so a new gate can be old already. `for` leaves time to
      # handle the ticket. The 5-minute window bridges restarts.
      - alert: OutboxGateTooOld
        expr: |
          max_over_time(
            max by (namespace, outbox) (
              outbox_oldest_gate_age_seconds{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )[5m:15s]
          ) > 1800
        for: 15m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}A gate is unresolved, and its message is
            {{ $value | humanizeDuration }} old.
          description: >-
            Its aggregate is blocked until an operator resolves it. Run `outbox blocked --by-cause`.
          runbook_url: docs/operations/runbook.md#outboxgatetooold
          console_url: *causes

      # A page: no later message of the aggregate is applied, and a lost one does not return by itself. No
      # rule on gates or ages counts a wait. The metric is a duration, so it needs no `for`. A sample takes
      # up to 18 s more, so with a scrape and an evaluation every 30 s, this fires within two minutes.
      # While no dispatcher has a sample, as during a restart, the last value stands.
      - alert: OutboxPredecessorMissing
        expr: |
          (
            max by (namespace, outbox) (
              outbox_oldest_wait_age_seconds{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} > 0)
            )
            or last_over_time(
              max by (namespace, outbox) (
                outbox_oldest_wait_age_seconds{job="outbox"}
                and on (namespace, outbox, instance)
                topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} > 0)
              )[5m:15s]
            )
          ) > 40
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}An aggregate has waited for a missing message
            for {{ $value | humanizeDuration }}.
          description: >-
            Other aggregates continue. Run `outbox blocked
            {{ if match "^[^.]+[.][^.]+$" $labels.outbox }}--service {{ $labels.outbox }} {{ end -}}
            --by-cause`, which names the message and the command that brings it back.
          runbook_url: docs/operations/runbook.md#outboxpredecessormissing
          console_url: *overview

      # Reports a failing head minutes before it is dead. OutboxGateOpened and OutboxNoRoute cover the
      # states `dead` and `no_route`. A restart would reset `for`: the window bridges it, and `> 0`
      # ignores a dispatcher that has no sample yet. The fixed `state` label tells promtool that the
      # next rule is no duplicate.
      - alert: OutboxAggregatesBlocked
        expr: |
          last_over_time(
            max by (namespace, outbox, state) (
              outbox_blocked_aggregates{job="outbox", state="failing"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} > 0)
            )[1m:15s]
          ) > 0
        for: 1m
        labels:
          severity: ticket
          state: failing
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Aggregates blocked by a failing message:
            {{ $value }}.
          description: >-
            Run `outbox blocked --by-cause`, and fix the cause. Failing messages are retried.
          runbook_url: docs/operations/runbook.md#outboxaggregatesblocked
          console_url: *causes

      # Deferrals, holds and schedules are deliberate, so they get an hour. The 5-minute window
      # bridges restarts.
      - alert: OutboxAggregatesBlocked
        expr: |
          last_over_time(
            max by (namespace, outbox, state) (
              outbox_blocked_aggregates{job="outbox", state=~"deferred|held|scheduled"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} > 0)
            )[5m:15s]
          ) > 0
        for: 1h
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Aggregates have been
            {{ if eq $labels.state "scheduled" }}blocked by scheduled messages{{ else }}{{ $labels.state }}{{ end }}
            for an hour. Now: {{ $value }}.
          description: Run `outbox blocked --by-cause` to see what they wait for.
          runbook_url: docs/operations/runbook.md#outboxaggregatesblocked
          console_url: *causes

      # A page: the application's own transactions hang. The metric is a duration, so it needs no `for`.
      # The description quotes the names, which as labels would restart the alert with each new waiter.
      - alert: OutboxGuardWait
        expr: |
          max by (namespace, outbox) (
            outbox_longest_guard_wait_seconds{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 60
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}A transaction has waited for the order guard
            for {{ $value | humanizeDuration }}.
          description: >-
            {{ $own := printf "{job='outbox', namespace=%q, outbox=%q}" $labels.namespace $labels.outbox -}}
            {{ range printf "outbox_guard_wait_info%s > 0 and on (instance) topk(1, outbox_sample_timestamp_seconds%s)" $own $own | query -}}
            The guard of {{ .Labels.aggregate }} is held by {{ .Labels.holder }}. Waiting:
            {{ .Labels.waiters }}. {{ end }}Run `outbox status`, and end the holder if it hangs.
          runbook_url: docs/operations/runbook.md#outboxguardwait
          console_url: *overview

      # One crash stays in the window for 5 minutes, less than `for`. So this means repeated
      # crashes, which use up attempts, or no takeover. Delayed messages page separately.
      - alert: OutboxExpiredLeases
        expr: |
          max_over_time(
            max by (namespace, outbox) (
              outbox_expired_leases{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )[5m:15s]
          ) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Leases have kept expiring for 10 minutes.
            Peak: {{ $value }}.
          description: Dispatchers are crashing repeatedly, or cannot claim.
          runbook_url: docs/operations/runbook.md#outboxexpiredleases
          console_url: &processing >-
            {{ or $externalLabels.console_url "http://127.0.0.1:9470"
            | reReplaceAll "/+$" ""
            | reReplaceAll "[{]outbox[}]" $labels.outbox
            | reReplaceAll "[{]namespace[}]" $labels.namespace }}/messages?state=processing

      # One burst is harmless: a lost commit response counts every message of that write. It stays
      # in the window for 5 minutes, less than `for`.
      - alert: OutboxLeaseLost
        expr: |
          sum by (namespace, outbox) (
            (
              max_over_time(outbox_lease_lost_total{job="outbox"}[5m])
              unless last_over_time(outbox_lease_lost_total{job="outbox"}[1d] offset 5m) > 0
            ) or (
              outbox_lease_lost_total{job="outbox"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 300
            ) or increase(outbox_lease_lost_total{job="outbox"}[5m])
          ) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Leases have been lost repeatedly for 10
            minutes. In the last 5: {{ $value | printf "%.0f" }}.
          description: Check for a short lease, paused processes or hanging requests.
          runbook_url: docs/operations/runbook.md#outboxleaselost
          console_url: *overview

      # Nothing is accepted, although a message is due or requests fail. The latter is needed
      # because a failed request resets the due time. An idle outbox and a backoff match neither.
      # OutboxBreakerOpen covers the outage of one destination among several.
      - alert: OutboxNotPublishing
        expr: |
          sum by (namespace, outbox) (
            increase(outbox_outcomes_total{job="outbox", class="published"}[2m])
          ) == 0
          and
          (
            max by (namespace, outbox) (
              outbox_oldest_due_age_seconds{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            ) > 60
            or
            sum by (namespace, outbox) (
              increase(outbox_outcomes_total{job="outbox", class="unavailable"}[2m])
            ) > 0
          )
        for: 2m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}No message was accepted by any destination
            for over 2 minutes, although messages are due.
          description: Delivery has stopped. Check destinations, the database and dispatcher health.
          runbook_url: docs/operations/runbook.md#outboxnotpublishing
          console_url: *overview

      # These messages wait for an operator. `for` tolerates a rollout in which a new type reaches
      # an old dispatcher.
      - alert: OutboxNoRoute
        expr: |
          max by (namespace, outbox) (
            outbox_unrouted_aggregate_types{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Aggregate types without a route:
            {{ $value }}. Their messages wait until one is added.
          description: A --route is missing, or a producer writes the wrong type. Run `outbox status`.
          runbook_url: docs/operations/runbook.md#outboxnoroute
          console_url: *causes

      # A page: rows that never reach the outbox fire no other alert. No `for`, because a trigger that
      # is disabled only briefly misses rows too.
      - alert: OutboxAdoptionBroken
        expr: |
          max by (namespace, outbox) (
            outbox_broken_adoptions{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Adopted tables whose new rows are not all
            forwarded: {{ $value }}.
          description: A trigger, column or table has changed. Run `outbox status`.
          runbook_url: docs/operations/runbook.md#outboxadoptionbroken
          console_url: *overview

      # Held messages count in no age, so nothing else pages for an unfinished move, or a producer that
      # still writes to the old shard. `for` leaves time to finish a move.
      - alert: OutboxMoveWaiting
        expr: |
          max by (namespace, outbox) (
            outbox_waiting_moves{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        for: 5m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Aggregates whose messages wait for a move
            between shards: {{ $value }}.
          description: A move is unfinished, or a producer writes to the old shard. Run `outbox holds`.
          runbook_url: docs/operations/runbook.md#outboxmovewaiting
          console_url: &holds >-
            {{ or $externalLabels.console_url "http://127.0.0.1:9470"
            | reReplaceAll "/+$" ""
            | reReplaceAll "[{]outbox[}]" $labels.outbox
            | reReplaceAll "[{]namespace[}]" $labels.namespace }}/holds

      # The delivery target of one inbox of a direct route. Its messages are done for the others, so no
      # other alert sees them. As in OutboxOldestPendingTooOld, the age must last a minute.
      - alert: OutboxInboxBehind
        expr: |
          min_over_time(
            max by (namespace, outbox, queue) (
              outbox_oldest_owed_age_seconds{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )[1m:15s]
          ) > 300
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}{{ $labels.queue }} has been owed a message for
            more than {{ $value | humanizeDuration }}.
          description: It is down, slow, held or on no route. Run `outbox status`, which says why.
          runbook_url: docs/operations/runbook.md#outboxinboxbehind
          console_url: *overview

      # No `for`: only an operator ends the wait. The window bridges dispatcher restarts, and two live
      # copies that respond in turn.
      - alert: OutboxInboxAwaitingRestore
        expr: |
          max_over_time(
            max by (namespace, outbox, queue) (
              outbox_awaiting_restore{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )[2m:15s]
          ) > 0
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}{{ $labels.queue }} waits for an operator after a
            failover or a restore.
          description: Run `outbox status`, which has the cause and the remedy.
          runbook_url: docs/operations/runbook.md#outboxinboxawaitingrestore
          console_url: *overview

      # The time is stored in the database, so this also sees a loss that was healed before the first
      # scrape. The window bridges dispatcher restarts.
      - alert: OutboxInboxHealed
        expr: |
          time() - max by (namespace, outbox, queue) (
            max_over_time(outbox_healed_timestamp_seconds{job="outbox"}[1h]) > 0
          ) < 3600
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}{{ $labels.queue }} has lost messages, and gets
            them again.
          description: Effects outside its database may happen twice. Run `outbox audit` for the period.
          runbook_url: docs/operations/runbook.md#outboxinboxhealed
          console_url: *overview

      # It lasts until an operator has answered. The minute lets `outbox restore` do that right after a start.
      - alert: OutboxPaused
        expr: max by (namespace, outbox) (outbox_paused{job="outbox"}) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The database may be a copy, so delivery is paused.
          description: Say whether it is the original. `outbox check` names the cause and the command.
          runbook_url: docs/operations/runbook.md#outboxpaused
          console_url: *overview

      # Expected while a new route is rolled out; 10 minutes let that finish. A ticket, because the other
      # dispatcher keeps sending. The maximum drops `instance`, so a replaced pod does not reset `for`.
      - alert: OutboxRouteConflict
        expr: max by (namespace, outbox) (outbox_route_conflicts{job="outbox"}) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Routes on which dispatchers have disagreed
            for 10 minutes: {{ $value }}.
          description: >-
            Running dispatchers route one aggregate type to different destinations. Give all the
            same routes.
          runbook_url: docs/operations/runbook.md#outboxrouteconflict
          console_url: *overview

      # A service that gets a new name and a new queue looks the same during its rollout; 15 minutes let
      # that finish. The window bridges a replaced pod, during which neither service sees the other.
      - alert: OutboxInboxShared
        expr: |
          max by (namespace, outbox) (max_over_time(outbox_inbox_shared{job="outbox"}[2m])) > 0
        for: 15m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}A service with other queues handles the same
            inbox, so each of them misses events.
          description: Run `outbox status`, which names both. Give each an inbox of its own.
          runbook_url: docs/operations/runbook.md#outboxinboxshared
          console_url: *overview

      # A page: later events of these aggregates are applied without them. The gauge starts at zero in
      # each process, so the window keeps a restart from clearing the alert at once.
      - alert: OutboxEventsDiscarded
        expr: |
          max by (namespace, outbox) (max_over_time(outbox_discarded_with_function{job="outbox"}[1h])) > 0
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The inbox has discarded events for which the
            service has a function: at least {{ $value }}.
          description: >-
            Add their type to the inbox's list, and recover them before the producer purges them.
          runbook_url: docs/operations/runbook.md#outboxeventsdiscarded
          console_url: *overview

      # A ticket: most new types are not meant for this inbox. `for` covers a deployment that lists the type.
      - alert: OutboxNewTypeDiscarded
        expr: |
          max by (namespace, outbox) (
            outbox_new_discarded_types{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The inbox discards event types that are neither listed
            nor acknowledged: {{ $value }}.
          description: >-
            Later events of their aggregates are applied without them. Run `outbox status`. Then list each type
            and recover its events, or acknowledge it with the operator role.
          runbook_url: docs/operations/runbook.md#outboxnewtypediscarded
          console_url: *overview

      # The 1-minute window bridges restarts. An empty inbox raises no other alert.
      - alert: OutboxReceiverPaused
        expr: |
          max by (namespace, outbox) (max_over_time(outbox_receiver_paused{job="outbox"}[1m])) > 0
        for: 3m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}A receiver cannot move messages from its
            queue or topics into the inbox.
          description: >-
            Receiving, storing, deleting or committing offsets keeps failing. Its log names the cause.
          runbook_url: docs/operations/runbook.md#outboxreceiverpaused
          console_url: *overview

      # Kafka only. The lag is more than the inbox stores in 5 minutes, so a busy topic's usual lag
      # does not match. It is also within 1% of its recent peak, so a shrinking backlog does not.
      # Every receiver exports the whole group's lag, hence `max`. The 2-minute window bridges restarts.
      - alert: OutboxReceiverLagging
        expr: |
          max by (namespace, outbox, queue) (
            max_over_time(outbox_receiver_lag_messages{job="outbox"}[2m])
          )
          >= 0.99 * max by (namespace, outbox, queue) (
            max_over_time(outbox_receiver_lag_messages{job="outbox"}[15m])
          )
          > on (namespace, outbox) group_left ()
          sum by (namespace, outbox) (increase(outbox_received_total{job="outbox"}[5m]))
        for: 15m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The lag on {{ $labels.queue }} has grown, or
            barely shrunk, for 15 minutes. Records waiting: {{ $value | humanize }}.
          description: >-
            Receivers are stuck, or slower than producers. Records that outlast the topic's
            retention are lost.
          runbook_url: docs/operations/runbook.md#outboxreceiverlagging
          console_url: *overview

      # Whatever the trend. Covers a backlog that drains slowly, or between ever larger bursts.
      - alert: OutboxReceiverLagging
        expr: |
          max by (namespace, outbox, queue) (
            max_over_time(outbox_receiver_lag_messages{job="outbox"}[2m])
          )
          > on (namespace, outbox) group_left ()
          sum by (namespace, outbox) (increase(outbox_received_total{job="outbox"}[5m]))
        for: 2h
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Receivers have been over 5 minutes behind on
            {{ $labels.queue }} for 2 hours. Records waiting: {{ $value | humanize }}.
          description: Check that they will catch up before the topic's retention deletes records.
          runbook_url: docs/operations/runbook.md#outboxreceiverlagging
          console_url: *overview

      # Kafka only. A loss, so the first one pages. The inbox stores it, so a restart does not clear it.
      - alert: OutboxReceiveGap
        expr: |
          max by (namespace, outbox) (
            outbox_receive_gaps{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Records left Kafka before the inbox had read
            them. Gaps: {{ $value }}.
          description: Run `outbox status`, resend what is missing, and run `outbox acknowledge`.
          runbook_url: docs/operations/runbook.md#outboxreceivegap
          console_url: *overview

      # A ticket: the events are kept, and block nothing. `for` covers a deployment that adds the function.
      - alert: OutboxUnhandledEvents
        expr: |
          max by (namespace, outbox) (
            outbox_unhandled_events{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}A provider's events were skipped, because their type
            has no function: {{ $value }}.
          description: Run `outbox status`, and unskip or acknowledge each type.
          runbook_url: docs/operations/runbook.md#outboxunhandledevents
          console_url: *overview

      # A page: an effect may be missing, and a done message fires no other alert. `for` lets a retry
      # repair a single failed commit.
      - alert: OutboxHandlerContradiction
        expr: |
          max by (namespace, outbox, kind) (
            outbox_contradicted_messages{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Messages for which the handler's response
            contradicts its record: {{ $value }} {{ $labels.kind }}.
          description: Their effects may be missing. Run `outbox status`, and fix the handler.
          runbook_url: docs/operations/runbook.md#outboxhandlercontradiction
          console_url: *overview

      # Half open (1) is not recovery, hence `> 0`. An idle breaker also stays at 1, so require
      # recent failures (a probe fails at least every 40 s) and no accepted message. The 1-minute
      # window bridges restarts. Outages under 2 minutes need no action.
      - alert: OutboxBreakerOpen
        expr: |
          count by (namespace, outbox, queue) (max_over_time(outbox_breaker_state{job="outbox"}[1m]) > 0)
          and
          sum by (namespace, outbox, queue) (
            increase(outbox_destination_trouble_total{job="outbox", trouble!="throttled"}[2m])
          ) > 0
          unless
          sum by (namespace, outbox, queue) (
            increase(outbox_end_to_end_seconds_count{job="outbox"}[2m])
          ) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Destination {{ $labels.queue }} accepts
            nothing. Dispatchers with an open circuit breaker: {{ $value }}.
          description: >-
            Messages are safe and use no attempts. Delivery resumes once the cause is fixed.
            {{- if match "^kafka:" $labels.queue }} If the topic's partition count or cluster has
            changed, that takes `outbox repartition`.{{ end }}
          runbook_url: docs/operations/runbook.md#outboxbreakeropen
          console_url: *overview

      # Other dispatchers do the work, hence a ticket. One outage leaves the window before `for`
      # elapses, and an idle half-open breaker does not match. The long windows outlive a process, so
      # it must still be scraped, and a successor with the same `instance` must have opened its own
      # breaker. The 2-minute windows bridge restarts.
      - alert: OutboxBreakerOpen
        expr: |
          max by (namespace, outbox, queue, instance) (
            max_over_time(outbox_breaker_state{job="outbox"}[10m])
            and last_over_time(outbox_breaker_state{job="outbox"}[2m])
          ) == 2
          and on (namespace, outbox, queue)
          sum by (namespace, outbox, queue) (
            increase(outbox_end_to_end_seconds_count{job="outbox"}[10m])
          ) > 0
          unless
          max by (namespace, outbox, queue, instance) (
            max_over_time(outbox_breaker_openings_total{job="outbox"}[2m])
          ) == 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Destination {{ $labels.queue }} accepts
            messages, but the circuit breaker of {{ $labels.instance }} opens repeatedly.
          description: >-
            Check this dispatcher's credentials, network and clock, or look for intermittent
            outages. At a handler, one event type may be failing: see `outbox blocked`.
          runbook_url: docs/operations/runbook.md#outboxbreakeropen
          console_url: *overview

      # A deferral opens no breaker, so this is what names a provider that is down. The oldest message's
      # age pages. One failure leaves the window before `for` elapses.
      - alert: OutboxCallsFailing
        expr: |
          sum by (namespace, outbox, queue) (
            increase(outbox_publish_duration_seconds_count{job="outbox", queue=~"handler:.+", result=~"failed|timed_out"}[2m])
          ) > 0
          unless
          sum by (namespace, outbox, queue) (
            increase(outbox_publish_duration_seconds_count{job="outbox", queue=~"handler:.+", result="published"}[2m])
          ) > 0
        for: 3m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Every call of {{ $labels.queue }} fails or is
            deferred.
          description: >-
            Its provider may be down. Its events use no attempts, and other event types go on.
          runbook_url: docs/operations/runbook.md#outboxcallsfailing
          console_url: *overview

      # A destination that is down is a bottleneck too, so calls must also succeed.
      - alert: OutboxCallsAtLimit
        expr: |
          min by (namespace, outbox, queue) (
            outbox_bottleneck_ratio{job="outbox", queue=~"handler:.+", bottleneck="handler"}
          ) > 0.8
          and
          sum by (namespace, outbox, queue) (
            increase(outbox_publish_duration_seconds_count{job="outbox", queue=~"handler:.+", result="published"}[2m])
          ) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}{{ $labels.queue }} is at its limit of calls
            in every replica.
          description: >-
            Its events wait in the table. The provider has become slower, or there are more events.
          runbook_url: docs/operations/runbook.md#outboxcallsatlimit
          console_url: *overview

      # Already repaired, but it indicates a manual change or a bug. The window keeps it visible for
      # an hour.
      - alert: OutboxStrandedHeads
        expr: |
          sum by (namespace, outbox) (
            (
              max_over_time(outbox_stranded_heads_total{job="outbox"}[1h])
              unless last_over_time(outbox_stranded_heads_total{job="outbox"}[1d] offset 1h) > 0
            ) or (
              outbox_stranded_heads_total{job="outbox"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 3600
            ) or increase(outbox_stranded_heads_total{job="outbox"}[1h])
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Stranded heads found within an hour:
            {{ $value | printf "%.0f" }}.
          description: They have been unparked. Look for manual changes to outbox rows.
          runbook_url: docs/operations/runbook.md#outboxstrandedheads
          console_url: *overview

      # Claims normally take milliseconds. 0.25 is a bucket boundary, so the threshold needs no
      # interpolation. p99 reveals one slow dispatcher in ten. One that has been gone for 2 minutes no
      # longer counts.
      - alert: OutboxClaimSlow
        expr: |
          histogram_quantile(
            0.99,
            sum by (namespace, outbox, le) (
              rate(outbox_claim_duration_seconds_bucket{job="outbox"}[10m])
              and last_over_time(outbox_claim_duration_seconds_bucket{job="outbox"}[2m])
            )
          ) > 0.25
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The slowest 1% of claims take
            {{ $value | humanizeDuration }} or more.
          description: Check database load, planner settings and long transactions.
          runbook_url: docs/operations/runbook.md#outboxclaimslow
          console_url: *overview

      # 9 of 12 attempts by default, which leaves minutes to react. A ratio also suits low limits.
      # The floor is 2, because every message in flight has 1. The fleet's lowest limit decides when
      # a message is dead.
      - alert: OutboxAttemptsNearLimit
        expr: |
          max by (namespace, outbox) (
            outbox_highest_attempts{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          ) >= clamp_min(0.75 * min by (namespace, outbox) (outbox_max_attempts{job="outbox"}), 2)
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}A message has used {{ $value }} attempts and
            may soon be dead.
          description: Fix the cause in its `last_error` before it becomes a gate.
          runbook_url: docs/operations/runbook.md#outboxattemptsnearlimit
          console_url: *causes

      # The limit is a day more than the shortest retention of any process. Where none exports one, it
      # is 8 days, which suits a daily `outbox purge --older-than 7d`; `for` lets that finish. The
      # risk is disk space, not claim latency.
      - alert: OutboxPurgeStopped
        expr: |
          max by (namespace, outbox) (
            outbox_oldest_done_age_seconds{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
          )
          >
          (
            min by (namespace, outbox) (outbox_retention_seconds{job="outbox"} > 0) + 86400
            or group by (namespace, outbox) (outbox_oldest_done_age_seconds{job="outbox"}) * 8 * 86400
          )
        for: 2h
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The oldest done message is
            {{ $value | humanizeDuration }} old; a purge should have deleted it.
          description: >-
            The purge is failing, or neither --retention nor a scheduled `outbox purge` is active.
            `outbox status` says if the messages are kept on purpose.
          runbook_url: docs/operations/runbook.md#outboxpurgestopped
          console_url: *overview

      # Excludes messages behind gates, which are not a capacity problem. 1,000 is ten claims. A
      # batch job's backlog shrinks before `for` elapses. Counts above 10,000 are estimates that
      # move in steps, hence the 15-minute offset. Scheduled messages are pending too, but have no
      # age: if the oldest message is seconds old, the dispatchers keep up.
      - alert: OutboxBacklogGrowing
        expr: |
          (
            max by (namespace, outbox) (
              outbox_messages{job="outbox", status="pending"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )
            -
            max by (namespace, outbox) (
              outbox_waiting_behind_gates{job="outbox"}
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"})
            )
            > 1000
          )
          >
          (
            max by (namespace, outbox) (
              outbox_messages{job="outbox", status="pending"} offset 15m
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} offset 15m)
            )
            -
            max by (namespace, outbox) (
              outbox_waiting_behind_gates{job="outbox"} offset 15m
              and on (namespace, outbox, instance)
              topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} offset 15m)
            )
          )
          unless
          max by (namespace, outbox) (
            outbox_oldest_pending_age_seconds{job="outbox"}
            and on (namespace, outbox, instance)
            topk by (namespace, outbox) (1, outbox_sample_timestamp_seconds{job="outbox"} > 0)
          ) < 5
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The backlog has grown for 45 minutes, to
            about {{ $value | humanize }} messages.
          description: Producers write faster than dispatchers deliver, so latency will rise.
          runbook_url: docs/operations/runbook.md#outboxbackloggrowing
          console_url: *overview

      # Without scrapes, no other alert can fire. 3 minutes is longer than a restart and shorter
      # than the delivery target. `up` would miss a dispatcher that serves metrics but never
      # completes startup.
      #
      # An outbox should be active if it is listed in `outbox:expected`, has a target, or had one
      # within a day. The last case excludes an outbox that was taken off the list, and unnamed
      # targets that have been given names. `absent` covers a Prometheus that knows of no outbox.
      #
      # A service's parts, whose names have a dot, are known by their samples instead of `up`. Its
      # unnamed target counts only if it has exported no part, and its namespace lists none.
      - alert: OutboxDispatcherAbsent
        expr: |
          (
            group by (namespace, outbox) (
              outbox:expected
              or up{job="outbox", outbox!=""}
              or (
                up{job="outbox", outbox=""}
                unless on (namespace, instance)
                last_over_time(outbox_sample_timestamp_seconds{job="outbox", outbox=~".+[.].+"}[1d])
                unless on (namespace) outbox:expected{outbox=~".+[.].+"}
              )
              or (
                (
                  last_over_time(up{job="outbox", outbox!=""}[1d])
                  or last_over_time(outbox_sample_timestamp_seconds{job="outbox", outbox=~".+[.].+"}[1d])
                )
                unless on (namespace, outbox) last_over_time(outbox:expected[25h])
              )
              or (
                last_over_time(up{job="outbox", outbox=""}[1d])
                unless on (namespace) (
                  up{job="outbox", outbox!=""}
                  or last_over_time(outbox_sample_timestamp_seconds{job="outbox", outbox=~".+[.].+"}[25h])
                  or last_over_time(outbox:expected{outbox=~".+[.].+"}[25h])
                )
              )
            )
            unless on (namespace, outbox) outbox_sample_timestamp_seconds{job="outbox"} > 0
          )
          or on () absent(outbox_sample_timestamp_seconds{job="outbox"} > 0)
        for: 3m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}No dispatcher has been active for 3 minutes.
          description: None is running, none completes startup, or Prometheus cannot reach them.
          runbook_url: docs/operations/runbook.md#outboxdispatcherabsent
          console_url: *overview

      # Only this rule looks at other jobs, and only at a service's parts, whose names have a dot. A
      # recorder without our buckets exports each histogram as a summary, which has no `_bucket`.
      - alert: OutboxMetricsIncomplete
        expr: |
          group by (namespace, outbox) (
            outbox_sample_timestamp_seconds{outbox=~".+[.].+"} > 0
            unless on (namespace, outbox) outbox_sample_timestamp_seconds{job="outbox"}
          )
          or group by (namespace, outbox) (
            outbox_claim_duration_seconds_count{job="outbox"}
            unless on (namespace, outbox, instance) outbox_claim_duration_seconds_bucket{job="outbox"}
          )
        for: 5m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Some or all alerts cannot see this service.
          description: >-
            Its metrics are not in the job `outbox`, or its application's recorder lacks our buckets.
          runbook_url: docs/operations/runbook.md#outboxmetricsincomplete
          console_url: *overview

      # The rules see one table per name, so the other outbox's gates and stalls are hidden. `for`
      # lets a rollout to another source or database finish. The 1-minute window bridges restarts.
      - alert: OutboxNameShared
        expr: |
          count by (namespace, outbox) (
            group by (namespace, outbox, source, database, schema) (
              last_over_time(outbox_source_info{job="outbox"}[1m])
            )
          ) > 1
        for: 15m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Outboxes scraped under one name:
            {{ $value }}. They hide each other's alerts.
          description: >-
            Give each its own target label `outbox`, and all dispatchers of one outbox the same
            source.
          runbook_url: docs/operations/runbook.md#outboxnameshared
          console_url: *overview

      # SQS, SNS or a consumer drops one of two messages with equal ids. Queues and topics are not
      # confined to a namespace, so neither is the comparison. `for` lets an outbox be renamed.
      - alert: OutboxSourceShared
        expr: |
          group by (namespace, outbox, source, queue) (
            last_over_time(outbox_breaker_state{job="outbox"}[1m])
            * on (namespace, outbox, instance) group_left (source)
            topk by (namespace, outbox, instance) (
              1, last_over_time(outbox_source_info{job="outbox", kind="outbox"}[1m])
            )
          )
          * on (source, queue) group_left ()
          count by (source, queue) (
            group by (namespace, outbox, source, queue) (
              last_over_time(outbox_breaker_state{job="outbox"}[1m])
              * on (namespace, outbox, instance) group_left (source)
              topk by (namespace, outbox, instance) (
                1, last_over_time(outbox_source_info{job="outbox", kind="outbox"}[1m])
              )
            )
          ) > 1
        for: 3m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}{{ $value }} outboxes send to
            {{ $labels.queue }} as source {{ $labels.source }}.
          description: Messages with equal ids are silently dropped. Stop the dispatchers of the copy.
          runbook_url: docs/operations/runbook.md#outboxsourceshared
          console_url: *overview

      # Whatever their destinations: a consumer that reads both takes them for one outbox.
      - alert: OutboxSourceShared
        expr: |
          group by (namespace, outbox, source) (last_over_time(outbox_source_info{job="outbox"}[1m]))
          * on (source) group_left ()
          count by (source) (
            group by (namespace, outbox, source) (last_over_time(outbox_source_info{job="outbox"}[1m]))
          ) > 1
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}{{ $value }} outboxes have the source
            {{ $labels.source }}.
          description: Their deduplication ids can collide. Run `outbox source --renew --reason TEXT` on the copy.
          runbook_url: docs/operations/runbook.md#outboxsourceshared
          console_url: *overview

      # Stale table metrics can silence the alerts above. Allows 8 missed samples, plus 3 minutes
      # for a failover. A timestamp of 0 means no sample yet, which OutboxDispatcherAbsent covers.
      - alert: OutboxSampleStale
        expr: |
          time() - max by (namespace, outbox) (outbox_sample_timestamp_seconds{job="outbox"} > 0) > 120
          unless time() - max by (namespace, outbox) (outbox_sample_timestamp_seconds{job="outbox"})
          <= 2 * max by (namespace, outbox) (outbox_sample_interval_seconds{job="outbox"})
        for: 3m
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}The table was last sampled
            {{ $value | humanizeDuration }} ago.
          description: Dispatchers cannot query the database. Table metrics are stale.
          runbook_url: docs/operations/runbook.md#outboxsamplestale
          console_url: *overview

      # Other dispatchers do the work, hence a ticket. Compares with the newest sample instead of
      # the clock, so that a database outage does not open a ticket per dispatcher.
      - alert: OutboxSampleStale
        expr: |
          max by (namespace, outbox) (outbox_sample_timestamp_seconds{job="outbox"})
          - on (namespace, outbox) group_right () outbox_sample_timestamp_seconds{job="outbox"} > 120
          unless on (namespace, outbox, instance)
          time() - outbox_sample_timestamp_seconds{job="outbox"} <= 2 * outbox_sample_interval_seconds{job="outbox"}
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}{{ $labels.instance }}
            {{ if gt $value 1e9 }}has never seen a sample{{ else }}is
            {{ $value | humanizeDuration }} behind the newest sample{{ end }} of the table.
          description: This dispatcher cannot query the database, but others can.
          runbook_url: docs/operations/runbook.md#outboxsamplestale
          console_url: *overview

      # Expected after a long outage. An operator must follow up on consumers that do not
      # deduplicate. The window is that of SQS and SNS: Kafka keeps an earlier resend too.
      - alert: OutboxDuplicatesPossible
        expr: |
          sum by (namespace, outbox) (
            (
              max_over_time(outbox_dedup_window_exceeded_total{job="outbox"}[1h])
              unless last_over_time(outbox_dedup_window_exceeded_total{job="outbox"}[1d] offset 1h) > 0
            ) or (
              outbox_dedup_window_exceeded_total{job="outbox"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 3600
            ) or increase(outbox_dedup_window_exceeded_total{job="outbox"}[1h])
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Messages resent after the deduplication
            window, within an hour: {{ $value | printf "%.0f" }}.
          description: Consumers that do not deduplicate may have applied these messages twice.
          runbook_url: docs/operations/runbook.md#outboxduplicatespossible
          console_url: *overview

      # Worth reporting once, but not urgent: the message is retried automatically.
      - alert: OutboxUnclassified
        expr: |
          sum by (namespace, outbox) (
            (
              max_over_time(outbox_outcomes_total{job="outbox", class="unclassified"}[1h])
              unless last_over_time(outbox_outcomes_total{job="outbox", class="unclassified"}[1d] offset 1h) > 0
            ) or (
              outbox_outcomes_total{job="outbox", class="unclassified"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 3600
            ) or increase(outbox_outcomes_total{job="outbox", class="unclassified"}[1h])
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Unclassified failures within an hour:
            {{ $value | printf "%.0f" }}.
          description: >-
            Each counts as an attempt. The message is retried when its lease expires, up to the
            attempt limit.
          runbook_url: docs/operations/runbook.md#outboxunclassified
          console_url: *overview

      # Nothing is wrong yet, but an inbox would not wait if the predecessor of such a message were lost.
      - alert: OutboxUnlinkedMessages
        expr: |
          sum by (namespace, outbox, queue) (
            (
              max_over_time(outbox_unlinked_messages_total{job="outbox"}[1h])
              unless last_over_time(outbox_unlinked_messages_total{job="outbox"}[1d] offset 1h) > 0
            ) or (
              outbox_unlinked_messages_total{job="outbox"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 3600
            ) or increase(outbox_unlinked_messages_total{job="outbox"}[1h])
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Messages sent to {{ $labels.queue }} without
            a link to their predecessor, within an hour: {{ $value | printf "%.0f" }}.
          description: They have too many headers or bytes, so a loss before one of them can break the order.
          runbook_url: docs/operations/runbook.md#outboxunlinkedmessages
          console_url: *overview

      # Only with --group-batching. An inbox waits for the retry, which takes seconds and must page nobody.
      # If that wait lasts, OutboxPredecessorMissing pages.
      - alert: OutboxOrderGap
        expr: |
          sum by (namespace, outbox) (
            (
              max_over_time(outbox_order_gaps_total{job="outbox"}[1h])
              unless last_over_time(outbox_order_gaps_total{job="outbox"}[1d] offset 1h) > 0
            ) or (
              outbox_order_gaps_total{job="outbox"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 3600
            ) or increase(outbox_order_gaps_total{job="outbox"}[1h])
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Messages overtaken by a later one of their
            aggregate, within an hour: {{ $value | printf "%.0f" }}.
          description: >-
            Caused by group batching. An inbox that waits for predecessors needs nothing. Other
            consumers have got these messages late, and may have dropped them.
          runbook_url: docs/operations/runbook.md#outboxordergap
          console_url: *overview

      # The later message could not name this one as its predecessor, so no inbox has waited.
      - alert: OutboxOrderInversion
        expr: |
          sum by (namespace, outbox) (
            (
              max_over_time(outbox_order_inversions_total{job="outbox"}[1h])
              unless last_over_time(outbox_order_inversions_total{job="outbox"}[1d] offset 1h) > 0
            ) or (
              outbox_order_inversions_total{job="outbox"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 3600
            ) or increase(outbox_order_inversions_total{job="outbox"}[1h])
          ) > 0
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Messages committed after a later one of their
            aggregate was sent, within an hour: {{ $value | printf "%.0f" }}.
          description: >-
            A producer writes without the order guard. Consumers store late messages until an
            operator admits them.
          runbook_url: docs/operations/runbook.md#outboxorderinversion
          console_url: *overview

      # A loss cannot be ruled out here, but nothing indicates one.
      - alert: OutboxUnsafeAttributes
        expr: |
          sum by (namespace, outbox, queue) (
            (
              max_over_time(outbox_unsafe_attribute_messages_total{job="outbox"}[1h])
              unless last_over_time(outbox_unsafe_attribute_messages_total{job="outbox"}[1d] offset 1h) > 0
            ) or (
              outbox_unsafe_attribute_messages_total{job="outbox"} > 0
              and on (namespace, instance) time() - process_start_time_seconds < 3600
            ) or increase(outbox_unsafe_attribute_messages_total{job="outbox"}[1h])
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}Subscribers of {{ $labels.queue }} may have
            missed messages within the last hour.
          description: >-
            SNS accepted unsafe attribute values, and the filters cannot be read.
          runbook_url: docs/operations/runbook.md#outboxunsafeattributes
          console_url: *overview

      # Covers every job. `outbox` names the producer. With outbox.toml, `consumer` is SERVICE.SCHEMA.
      # The summary names a job only if it is not `outbox`, which would read like the producer's name.
      # Only running processes count, so one that has stopped cannot keep the alert. While none has a
      # verdict, as during a restart, their last value stands. The first term adds the label `receivers` while
      # the consumer is down, and for long enough after its start to empty its queue.
      - alert: OutboxReconcileDifference
        expr: |
          label_replace(
            max by (job, namespace, outbox, consumer, kind) (outbox_reconcile_differences{kind="missing"}) > 0
            and ignoring (kind)
            max by (job, namespace, outbox, consumer) (max_over_time(outbox_reconcile_receivers_stopped[15m])) > 0,
            "receivers", "stopped", "", ""
          )
          or ignoring (receivers) (
            max by (job, namespace, outbox, consumer, kind) (outbox_reconcile_differences{kind!~"late|gated"})
            or last_over_time(
              max by (job, namespace, outbox, consumer, kind) (outbox_reconcile_differences{kind!~"late|gated"})[30m:15s]
            )
          ) > 0
        labels:
          severity: page
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}
            {{- if eq $labels.job "outbox" }}Reconciliation{{ else }}{{ $labels.job }}{{ end }}
            found {{ $labels.kind }} messages{{ with $labels.consumer }} at {{ . }}{{ end }}: {{ $value }}.
          description: >-
            {{ if $labels.receivers }}The consumer's receivers are down, or were within the last 15 minutes, so
            these may all be in its queue. Start the consumer first, and let it empty its queue. Repair only what is
            still missing then, as the runbook describes.
            {{- else if eq $labels.kind "missing" }}They are lost, or the consumer is far behind, in which case this
            resolves when they arrive. Either way, list them and store them in its inbox with `outbox reconcile
            {{ if match "^[^.]+[.][^.]+$" $labels.consumer }}--service {{ $labels.consumer }} {{ end -}}
            --repair --reported --reason TEXT`. If the inbox discarded them before it took their event type, and does
            not need them, run `outbox acknowledge --event-type NAME --reason TEXT` on the inbox instead.
            Use an operator's login: both need the operator role, and the repair also the inbox's receiver role.
            {{- else }}Run `outbox reconcile`, which needs only the reader role, for their ids and the next steps.{{ end }}
          runbook_url: docs/operations/runbook.md#outboxreconciledifference
          console_url: *overview

      # These are stored at the consumer, so nothing is lost.
      - alert: OutboxReconcileDifference
        expr: |
          (
            max by (job, namespace, outbox, consumer, kind) (outbox_reconcile_differences{kind=~"late|gated"})
            or last_over_time(
              max by (job, namespace, outbox, consumer, kind) (outbox_reconcile_differences{kind=~"late|gated"})[30m:15s]
            )
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}
            {{- if eq $labels.job "outbox" }}Reconciliation{{ else }}{{ $labels.job }}{{ end }}
            found {{ $labels.kind }} messages{{ with $labels.consumer }} at {{ . }}{{ end }}: {{ $value }}.
          description: Run `outbox reconcile`, which needs only the reader role, for their ids and the next steps.
          runbook_url: docs/operations/runbook.md#outboxreconciledifference
          console_url: *overview

      # Full and short comparisons are each overdue after three of their own intervals. The windows
      # remember a process that has disappeared. `for` allows for the very first run. If no replica has
      # the consumer's URL, the first term adds the label `variable`.
      - alert: OutboxReconcileStale
        expr: |
          (
            max by (job, namespace, outbox, consumer, variable) (outbox_reconcile_url_missing) > 0
            unless ignoring (variable) max by (job, namespace, outbox, consumer) (outbox_reconcile_timestamp_seconds) > 0
          )
          or ignoring (variable) time() - max by (job, namespace, outbox, consumer) (
            max_over_time(outbox_reconcile_timestamp_seconds[1d])
          ) > 3 * max by (job, namespace, outbox, consumer) (
            last_over_time(outbox_reconcile_interval_seconds[1d]) > 0
          )
          or ignoring (variable) time() - max by (job, namespace, outbox, consumer) (
            max_over_time(outbox_reconcile_short_timestamp_seconds[1d])
          ) > 3 * (
            (
              max by (job, namespace, outbox, consumer) (outbox_reconcile_short_interval_seconds)
              or last_over_time(
                max by (job, namespace, outbox, consumer) (outbox_reconcile_short_interval_seconds)[1d:5m]
              )
            ) > 0
          )
          or max by (job, namespace, outbox, consumer) (up{job=~"outbox-reconcile.*"}) == 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ with $labels.outbox }}{{ . }}: {{ end }}
            {{- if eq $labels.job "outbox" }}Reconciliation{{ else }}{{ $labels.job }}{{ end }}
            has no recent verdict{{ with $labels.consumer }} on {{ . }}{{ end }}.
          description: >-
            A lost message would go unnoticed.
            {{ with $labels.variable }}Give the producer the URL of the consumer's database in {{ . }}.
            {{- else }}Check the process and its log.{{ end }}
          runbook_url: docs/operations/runbook.md#outboxreconcilestale
          console_url: *overview
