# Alerts of one outbox, for Prometheus 2.42 or later. What to do about each is in docs/operations/runbook.md; what each metric means, in
# docs/reference/metrics.md. `alerts_test.yaml` holds them to it: promtool test rules dashboards/alerts_test.yaml
#
# * The scrape job is named `outbox` and holds the dispatchers of one outbox. A second outbox wants a job and a copy of its own:
#   the maximum over two tables belongs to neither. Scrape every 15 to 30 s; a window of 2 minutes has to hold a few samples.
# * severity `page`: messages are late, or will be before anyone looks by daylight. `ticket`: someone has to act, not at night.
#   The numbers follow from one promise, "on the queue within 5 minutes". Yours may be another: change 300 first.
# * The table is sampled once for the whole fleet, and each dispatcher exports the sample that it read last. One that has lost
#   the database goes on exporting an old one, with ages that grow, and a plain maximum would believe it. So these alerts ask
#   the dispatcher with the newest sample: `and on (instance) topk(1, outbox_sample_timestamp_seconds)`. When all have lost the
#   database, the ages of the last sample grow, which is right: nothing is delivered then. They need no `time() - ...` on top.
#   `max(...)` drops `instance`: otherwise `for` would begin anew whenever another one is newest.
# * The counters of a process are summed after `increase`, never before: that is what survives a restart. They are there at zero
#   from the start, so that the first event is an increase.
# * A message counts from `created_at`. If producers schedule messages for later (`available_at` in the future), these look old
#   while they wait: OutboxOldestPendingTooOld needs a larger number then.
# * In an outage OutboxBreakerOpen, OutboxNotPublishing and then OutboxOldestPendingTooOld fire together. Group by `job` in
#   Alertmanager for one page instead of three.
groups:
  - name: outbox
    rules:
      # The promise itself, whatever the reason. A producer's transaction of many minutes makes a message old at its birth,
      # for one sample: a minute lets that pass. The least of a minute and not `for: 1m`, which would begin anew at every
      # restart, and never end where dispatchers live for less than that.
      - alert: OutboxOldestPendingTooOld
        expr: |
          min_over_time(
            max(
              outbox_oldest_pending_age_seconds{job="outbox"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
            )[1m:15s]
          ) > 300
        labels:
          severity: page
        annotations:
          summary: The oldest undelivered message has waited for more than {{ $value | humanizeDuration }}.
          description: >-
            It should be on its queue within 5 minutes. A queue, the database, a failing message, or too few dispatchers.
          runbook_url: docs/operations/runbook.md#outboxoldestpendingtooold

      # The first dead message is enough: its aggregate stands still until a person answers. One aggregate can wait for the
      # morning unless it grows old, and then OutboxGateTooOld pages. No `for`: a dead message never heals by itself.
      # The 5 minutes bridge a restart of every dispatcher, which would end this alert and tell it anew.
      - alert: OutboxGateOpened
        expr: |
          max_over_time(
            max(
              outbox_gated_aggregates{job="outbox"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
            )[5m:15s]
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: "Gated aggregates: {{ $value }}. Nothing of them moves until a person answers."
          description: All others flow. Each needs a retry or a skip; `outbox gates` tells the reasons.
          runbook_url: docs/operations/runbook.md#outboxgateopened

      # One gate is one bad message. Ten within a quarter of an hour are a bad release of a producer, or a changed queue, and
      # there will be a hundred. `min_over_time` is the fewest of the last 15 minutes: old gates that stay do not count, nor
      # do those that come back with the sample after a restart (0 from a dispatcher without a sample is left out).
      - alert: OutboxGateOpened
        expr: |
          max(
            outbox_gated_aggregates{job="outbox"}
            and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
          )
          -
          min_over_time(
            max(
              outbox_gated_aggregates{job="outbox"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"} > 0)
            )[15m:15s]
          ) >= 10
        labels:
          severity: page
        annotations:
          summary: "Aggregates gated within 15 minutes: {{ $value }}. Messages are dying in numbers."
          description: Look for one reason behind all of them, and stop it at its source, before answering any.
          runbook_url: docs/operations/runbook.md#outboxgateopened

      # The age is that of the message, not of its death: a message of yesterday that dies now is old at once. Half an hour of
      # waiting is late for a customer either way; the 15 minutes give whoever saw the first alert time to answer. The 5 minutes
      # bridge a restart, which would begin them anew.
      - alert: OutboxGateTooOld
        expr: |
          max_over_time(
            max(
              outbox_oldest_gate_age_seconds{job="outbox"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
            )[5m:15s]
          ) > 1800
        for: 15m
        labels:
          severity: page
        annotations:
          summary: A gate is unanswered, and its message is {{ $value | humanizeDuration }} old.
          description: Nothing of its aggregate moves, and nothing will until a person retries or skips the dead message.
          runbook_url: docs/operations/runbook.md#outboxgatetooold

      # One kill leaves expired leases for a second or two, until somebody takes the messages over: 5 minutes remember it, and
      # 10 minutes outlast that memory. So this is either leases that nobody takes over, or dispatchers that die again and
      # again. Each death spends an attempt of all that was held, which ends in gates. A ticket: late messages page by themselves.
      - alert: OutboxExpiredLeases
        expr: |
          max_over_time(
            max(
              outbox_expired_leases{job="outbox"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
            )[5m:15s]
          ) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Leases have kept expiring for 10 minutes. Most at a time: {{ $value }}."
          description: Dispatchers are dying again and again, or cannot claim.
          runbook_url: docs/operations/runbook.md#outboxexpiredleases

      # Once is harmless, however many messages it was: a lost reply to one commit counts all it wrote. Again and again is not.
      # One burst is seen for 5 minutes, `for` wants 10.
      - alert: OutboxLeaseLost
        expr: sum(increase(outbox_lease_lost_total{job="outbox"}[5m])) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: 'Leases have been lost again and again for 10 minutes. In the last 5: {{ $value | printf "%.0f" }}.'
          description: Results come after the lease. Too short a lease, processes that pause, or requests that hang.
          runbook_url: docs/operations/runbook.md#outboxleaselost

      # Nothing is accepted, and it is not for want of messages: one is due and nobody takes it, or queues refuse all that is
      # tried. The second is needed because a message that was refused is due anew, and does not look as if it waited.
      # An idle outbox has neither. A message in backoff has neither. Of two queues, one that is down is OutboxBreakerOpen's.
      - alert: OutboxNotPublishing
        expr: |
          sum(increase(outbox_outcomes_total{job="outbox", class="published"}[2m])) == 0
          and
          (
            max(
              outbox_oldest_due_age_seconds{job="outbox"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
            ) > 60
            or
            sum(increase(outbox_outcomes_total{job="outbox", class="unavailable"}[2m])) > 0
          )
        for: 2m
        labels:
          severity: page
        annotations:
          summary: No message was accepted by any queue for over 2 minutes, although messages are due.
          description: Delivery stands still. A queue, the database, or dispatchers that live and do nothing.
          runbook_url: docs/operations/runbook.md#outboxnotpublishing

      # Messages of a type that a dispatcher cannot send anywhere. They wait until a person adds the route or skips them, so they will
      # be late. 2 minutes let a rollout pass, in which new messages meet an old dispatcher.
      - alert: OutboxNoRoute
        expr: |
          max(
            outbox_unrouted_aggregate_types{job="outbox"}
            and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Aggregate types without a route: {{ $value }}. Their messages wait until one is added."
          description: A dispatcher was started without a --route for them, or a producer writes a wrong type. `outbox status` names them.
          runbook_url: docs/operations/runbook.md#outboxnoroute

      # Expected while a new route is rolled out; 10 minutes let that finish. A ticket, because the other
      # dispatcher keeps sending. The maximum drops `instance`, so a replaced pod does not reset `for`.
      - alert: OutboxRouteConflict
        expr: max(outbox_route_conflicts{job="outbox"}) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "Routes on which dispatchers have disagreed for 10 minutes: {{ $value }}."
          description: Running dispatchers route one aggregate type to different destinations. Give all the same routes.
          runbook_url: docs/operations/runbook.md#outboxrouteconflict

      # A queue takes nothing from anybody. Above 0, and not 2: between two probes the state is 1, which is no recovery. But 1
      # also stays where nothing is left to probe with, so it takes fresh trouble (a probe fails every 40 s at the latest) and
      # no acceptance. Restarted dispatchers begin at 0, and open again within a request; the minute bridges that.
      # Outages below 2 minutes are over before anyone has found their glasses, and cost no attempt.
      - alert: OutboxBreakerOpen
        expr: |
          count by (queue) (max_over_time(outbox_breaker_state{job="outbox"}[1m]) > 0)
          and
          sum by (queue) (increase(outbox_destination_trouble_total{job="outbox", trouble!="throttled"}[2m])) > 0
          unless
          sum by (queue) (increase(outbox_end_to_end_seconds_count{job="outbox"}[2m])) > 0
        for: 2m
        labels:
          severity: page
        annotations:
          summary: "Queue {{ $labels.queue }} accepts nothing. Dispatchers whose breaker is open: {{ $value }}."
          description: Nothing is lost, no attempt is spent, and it goes on by itself once the cause is mended.
          runbook_url: docs/operations/runbook.md#outboxbreakeropen

      # The queue accepts messages, but not from this dispatcher: its credentials, its network, its clock. Others do its work,
      # so nobody has to get up. Open (2) within 10 minutes again and again: one outage is forgotten before `for` is over, and
      # so is a breaker that stays half open for want of a message.
      - alert: OutboxBreakerOpen
        expr: |
          max by (queue, instance) (max_over_time(outbox_breaker_state{job="outbox"}[10m])) == 2
          and on (queue)
          sum by (queue) (increase(outbox_end_to_end_seconds_count{job="outbox"}[10m])) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: Queue {{ $labels.queue }} accepts messages, but the breaker of {{ $labels.instance }} opens again and again.
          description: This dispatcher has a trouble of its own, or the queue has short ones.
          runbook_url: docs/operations/runbook.md#outboxbreakeropen

      # They are ready again when they are counted. But somebody changes rows by hand, or there is a bug. An hour, so that it
      # is still there when somebody looks.
      - alert: OutboxStrandedHeads
        expr: sum(increase(outbox_stranded_heads_total{job="outbox"}[1h])) > 0
        labels:
          severity: ticket
        annotations:
          summary: 'Stranded heads found within an hour: {{ $value | printf "%.0f" }}.'
          description: They go on already. Find out who changes rows of the outbox by hand.
          runbook_url: docs/operations/runbook.md#outboxstrandedheads

      # A claim takes 1 to 5 ms and a way to the database. At a quarter of a second something is wrong that grows: an old
      # snapshot, no vacuum, a plan. It is a bound of a bucket, so nothing is interpolated. The slowest hundredth, so that one
      # slow dispatcher of ten is seen.
      - alert: OutboxClaimSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(outbox_claim_duration_seconds_bucket{job="outbox"}[10m]))) > 0.25
        for: 15m
        labels:
          severity: ticket
        annotations:
          summary: The slowest hundredth of claims takes {{ $value | humanizeDuration }} or more.
          description: Most often a transaction that somebody left open, which keeps vacuum from its work.
          runbook_url: docs/operations/runbook.md#outboxclaimslow

      # Three quarters: 9 of 12. The last attempts take minutes each, so there is time to mend the cause. A share and not a
      # distance, because the limit may be 4. At least 2, because every message on its way has 1. The lowest limit of the
      # fleet, because whoever has it declares messages dead.
      - alert: OutboxAttemptsNearLimit
        expr: |
          max(
            outbox_highest_attempts{job="outbox"}
            and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
          ) >= clamp_min(0.75 * min(outbox_max_attempts{job="outbox"}), 2)
        for: 1m
        labels:
          severity: ticket
        annotations:
          summary: A message has spent {{ $value }} attempts and will soon be dead.
          description: Then its aggregate is gated. It may pass yet, if its cause is mended in time.
          runbook_url: docs/operations/runbook.md#outboxattemptsnearlimit

      # Whoever purges once a day what is older than 7 days has rows of 8 days just before, and until the purge is through:
      # hence the 2 hours. Kept rows slow no claim down; it is about the disk.
      - alert: OutboxPurgeStopped
        expr: |
          max(
            outbox_oldest_done_age_seconds{job="outbox"}
            and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
          ) > 8 * 86400
        for: 2h
        labels:
          severity: ticket
        annotations:
          summary: The oldest done message is {{ $value | humanizeDuration }} old; a purge should have deleted it.
          description: No dispatcher has a retention and the scheduled outbox purge does not run, or the purge fails.
          runbook_url: docs/operations/runbook.md#outboxpurgestopped

      # Less goes out than comes in, for three quarters of an hour. What waits behind gates is left out: that is a person's to
      # answer, not capacity. A thousand is ten claims, a second's work. A nightly batch grows at once and then shrinks, which
      # ends this. Beyond 10,000 the number is an estimate that moves in steps: hence 15 minutes back, and not 5.
      - alert: OutboxBacklogGrowing
        expr: |
          (
            max(
              outbox_messages{job="outbox", status="pending"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
            )
            -
            max(
              outbox_waiting_behind_gates{job="outbox"}
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"})
            )
            > 1000
          )
          >
          (
            max(
              outbox_messages{job="outbox", status="pending"} offset 15m
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"} offset 15m)
            )
            -
            max(
              outbox_waiting_behind_gates{job="outbox"} offset 15m
              and on (instance) topk(1, outbox_sample_timestamp_seconds{job="outbox"} offset 15m)
            )
          )
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: The backlog has grown for 45 minutes, to about {{ $value | humanize }} messages.
          description: Producers write faster than dispatchers deliver. Messages get older from here on.
          runbook_url: docs/operations/runbook.md#outboxbackloggrowing

      # Nobody dispatches, and no other alert can see it: without dispatchers there are no metrics. Also if only the scrape
      # fails, since then nobody watches. 3 minutes: longer than a restart, shorter than the promise. The timestamp and not
      # `up`: one that refuses to start, and is started again and again, answers scrapes for a moment, still at 0.
      - alert: OutboxDispatcherAbsent
        expr: absent(outbox_sample_timestamp_seconds{job="outbox"} > 0)
        for: 3m
        labels:
          severity: page
        annotations:
          summary: No dispatcher has been at work for 3 minutes.
          description: None runs, none gets through its start, or Prometheus cannot reach them.
          runbook_url: docs/operations/runbook.md#outboxdispatcherabsent

      # All are blind: the database does not answer them. What became due since is in no metric, so that the alerts above may
      # be silent. 8 samples missed, and 3 minutes more for a failover of the database. 0 is "not yet", and not 1970: that is
      # for OutboxDispatcherAbsent.
      - alert: OutboxSampleStale
        expr: time() - max(outbox_sample_timestamp_seconds{job="outbox"} > 0) > 120
        for: 3m
        labels:
          severity: page
        annotations:
          summary: The table was last sampled {{ $value | humanizeDuration }} ago.
          description: Dispatchers live, but get no answer from the database. Metrics of the table are old.
          runbook_url: docs/operations/runbook.md#outboxsamplestale

      # This one is blind, and others see. It cannot claim either, so others do its work: no reason to get up. Against the
      # newest sample, and not the clock, so that an outage of the database is one page and not ten tickets.
      - alert: OutboxSampleStale
        expr: |
          scalar(max(outbox_sample_timestamp_seconds{job="outbox"})) - outbox_sample_timestamp_seconds{job="outbox"} > 120
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: >-
            {{ if gt $value 1e9 }}{{ $labels.instance }} has never seen a sample of the table.{{ else }}{{ $labels.instance }} is
            {{ $value | humanizeDuration }} behind the newest sample of the table.{{ end }}
          description: This dispatcher gets no answer from the database, and others do.
          runbook_url: docs/operations/runbook.md#outboxsamplestale

      # Not an error: what a long outage costs. A ticket, because consumers without a high-water mark may have applied a message
      # twice, and only a person can ask them.
      - alert: OutboxDuplicatesPossible
        expr: sum(increase(outbox_dedup_window_exceeded_total{job="outbox"}[1h])) > 0
        labels:
          severity: ticket
        annotations:
          summary: 'Messages sent again after SQS had forgotten them, within an hour: {{ $value | printf "%.0f" }}.'
          description: A consumer may have seen copies of these. One that keeps a high-water mark has dropped them.
          runbook_url: docs/operations/runbook.md#outboxduplicatespossible

      # Nobody thought of this failure. Once is enough to tell; the row goes again by itself, so it is not for the night.
      - alert: OutboxUnclassified
        expr: sum(increase(outbox_outcomes_total{job="outbox", class="unclassified"}[1h])) > 0
        labels:
          severity: ticket
        annotations:
          summary: 'Unclassified failures within an hour: {{ $value | printf "%.0f" }}.'
          description: Each message goes again after its lease, with an attempt spent. After the last it is dead.
          runbook_url: docs/operations/runbook.md#outboxunclassified

      # Only with --group-batching, which trades this. A consumer with a strict high-water mark has dropped a message, or is
      # about to, and nothing else will ever tell: hence a page, at the first one.
      - alert: OutboxOrderGap
        expr: sum(increase(outbox_order_gaps_total{job="outbox"}[1h])) > 0
        labels:
          severity: page
        annotations:
          summary: 'Messages overtaken by a later one of their aggregate, within an hour: {{ $value | printf "%.0f" }}.'
          description: A consumer with a strict high-water mark drops the overtaken message. Only with group batching.
          runbook_url: docs/operations/runbook.md#outboxordergap

      # The same to a consumer, whoever caused it.
      - alert: OutboxOrderInversion
        expr: sum(increase(outbox_order_inversions_total{job="outbox"}[1h])) > 0
        labels:
          severity: page
        annotations:
          summary: 'Messages committed after a later one of their aggregate was sent, within an hour: {{ $value | printf "%.0f" }}.'
          description: A consumer with a strict high-water mark drops such a message. Its producer writes without the order guard.
          runbook_url: docs/operations/runbook.md#outboxorderinversion

      # The message is done, and a subscriber probably never got it: a page at the first one. A series
      # that is less than an hour old counts in full, since `increase` misses what a dispatcher sends
      # before its first scrape.
      - alert: OutboxUnsafeAttributes
        expr: |
          sum by (queue) (
            (
              outbox_unsafe_attribute_messages_total{job="outbox", filter="attributes"}
              unless last_over_time(outbox_unsafe_attribute_messages_total{job="outbox", filter="attributes"}[1d] offset 1h)
            ) > 0
            or increase(outbox_unsafe_attribute_messages_total{job="outbox", filter="attributes"}[1h])
          ) > 0
        labels:
          severity: page
        annotations:
          summary: "Subscribers of {{ $labels.queue }} may have missed messages within the last hour."
          description: SNS accepted unsafe attribute values, and a subscription filters on attributes.
          runbook_url: docs/operations/runbook.md#outboxunsafeattributes

      # A loss cannot be ruled out here, but nothing indicates one.
      - alert: OutboxUnsafeAttributes
        expr: |
          sum by (queue) (
            (
              outbox_unsafe_attribute_messages_total{job="outbox", filter=~"unknown|body"}
              unless last_over_time(outbox_unsafe_attribute_messages_total{job="outbox", filter=~"unknown|body"}[1d] offset 1h)
            ) > 0
            or increase(outbox_unsafe_attribute_messages_total{job="outbox", filter=~"unknown|body"}[1h])
          ) > 0
        labels:
          severity: ticket
        annotations:
          summary: "Subscribers of {{ $labels.queue }} may have missed messages within the last hour."
          description: SNS accepted unsafe attribute values, and a filter is unreadable or on the body.
          runbook_url: docs/operations/runbook.md#outboxunsafeattributes
