{#- The rules that every way to claim shares. `build.rs` expands them. The first two are among the
    mechanisms that keep the order: see docs/internals/architecture.md#what-keeps-the-order.
    `row` is the alias of a message, with its aggregate_id, aggregate_type, event_type and id. -#}

{#- The head rule (P2, P3): no earlier message of the aggregate is unfinished, except those that
    satisfy `ignored`. `since` is an id below which nothing is unfinished, or NULL.

    It uses row comparisons, because `aggregate_id = ... AND id < ...` lets the planner walk the
    primary key. The scan runs forwards and ends at the message itself: before PostgreSQL 18, the
    second column of a row comparison can start an index scan, but not end it. A stale snapshot can
    only block too much, so the check may precede the lock. -#}
{%- macro is_head(row, since, ignored="false") -%}
NOT EXISTS (
    SELECT FROM (
        SELECT prev.id
        FROM outbox AS prev
        WHERE (prev.aggregate_id, prev.id) >= ({{ row }}.aggregate_id, coalesce({{ since }}, 0))
          AND (prev.aggregate_id, prev.id) <= ({{ row }}.aggregate_id, {{ row }}.id)
          AND prev.status IN ('pending', 'processing', 'dead')
          AND ({{ ignored }}) IS NOT TRUE
        ORDER BY prev.aggregate_id, prev.id
        LIMIT 1) AS unfinished
    WHERE unfinished.id < {{ row }}.id)
{%- endmacro -%}

{#- The run rule (P2, P3): a successor is claimed only if every unfinished message between its head
    and itself is claimed too. Successors never pass the head rule, so without this one, a run would
    continue past a message that is dead, locked, leased or not due yet.

    `row.place` numbers the unfinished messages of the run `row.run_id` from 1. Use this in the select
    list of the query that drops and locks rows: after a dropped one, the numbers no longer agree. Any
    later limit must cut by `place`. -#}
{%- macro is_unbroken(row) -%}
({{ row }}.place = row_number() OVER (PARTITION BY {{ row }}.run_id ORDER BY {{ row }}.place))
{%- endmacro -%}

{#- Adds `bound.id`, where the head rule may start: `done_below` of the last done message.

    `LIKE 'done'` is the predicate of the index outbox_done_by_aggregate, and `= 'done'` that of
    outbox_done. They differ so that a plan made for an empty table cannot choose the wrong one. -#}
{%- macro join_bound(row) -%}
LEFT JOIN LATERAL (
    SELECT d.done_below AS id
    FROM outbox AS d
    WHERE (d.aggregate_id, d.id) >= ({{ row }}.aggregate_id, 0::bigint)
      AND (d.aggregate_id, d.id) < ({{ row }}.aggregate_id, {{ row }}.id)
      AND d.status LIKE 'done'
      AND NOT (EXISTS (SELECT FROM outbox_reopened) AND EXISTS (
          SELECT FROM outbox_reopened AS r WHERE r.aggregate_id = {{ row }}.aggregate_id OFFSET 0))
    ORDER BY d.aggregate_id DESC, d.id DESC
    LIMIT 1) AS bound ON true
{%- endmacro -%}

{#- The key of the row's event type in @routes. -#}
{%- macro event_key(row) -%}
({{ row }}.aggregate_type || E'\x1F' || {{ row }}.event_type)
{%- endmacro -%}

{#- Its event type has a destination of its own. It is then claimed only as a head, and without
    successors, so that each destination's lanes are exactly what was claimed for it. -#}
{%- macro has_own_destination(row) -%}
(@routes::jsonb ? {{ event_key(row) }})
{%- endmacro -%}

{#- Its entry in @routes: that of its event type, or of its aggregate type, or else of ''. -#}
{%- macro route(row) -%}
coalesce(@routes::jsonb -> {{ event_key(row) }}, @routes::jsonb -> {{ row }}.aggregate_type, @routes::jsonb -> '')
{%- endmacro -%}

{#- An operator holds the aggregate, its type or its destination. -#}
{%- macro is_held(row) -%}
(EXISTS (SELECT FROM outbox_hold) AND EXISTS (
    SELECT FROM (VALUES ('aggregate', {{ row }}.aggregate_id), ('aggregate_type', {{ row }}.aggregate_type),
                        ('queue', {{ route(row) }} #>> '{}'))
        AS its (kind, name)
    CROSS JOIN LATERAL (
        SELECT FROM outbox_hold AS h WHERE h.kind = its.kind AND h.name = its.name COLLATE "C" LIMIT 1) AS hold
    UNION ALL
    SELECT WHERE {{ route(row) }} #>> '{}' = ANY ((SELECT outbox_held_routes(@routes::jsonb))::text[])))
{%- endmacro -%}

{#- Its route is null: the destination takes nothing now. -#}
{%- macro is_excepted(row) -%}
({{ route(row) }} IS NOT DISTINCT FROM 'null')
{%- endmacro -%}

{#- The assignments that lease the row `o`. A count at the column's maximum stays there: one row
    must not fail every claim. -#}
{%- macro lease(owner="@owner::text") -%}
status = 'processing', parked = false, lease_owner = {{ owner }},
    lease_until = now() + make_interval(secs => @lease::double precision),
    lease_version = o.lease_version + 1, attempts = least(o.attempts, 2147483646) + 1,
    first_tried_at = coalesce(o.first_tried_at, now())
{%- endmacro -%}

{#- The columns of a claimed message, as `message!` decodes them. -#}
{%- macro message(row) -%}
{{ row }}.id AS "id?", {{ row }}.lease_version AS "lease_version?", {{ row }}.attempts AS "attempts?",
    {{ row }}.aggregate_type AS "aggregate_type?", {{ row }}.aggregate_id AS "aggregate_id?",
    {{ row }}.event_type AS "event_type?", {{ row }}.payload::text AS "payload?",
    {{ row }}.headers::text AS "headers?", {{ row }}.created_at AS "created_at?",
    {{ row }}.key_id AS "key_id?", {{ row }}.revision AS "revision?",
    extract(epoch FROM now() - outbox_due_at({{ row }}.created_at, {{ row }}.scheduled_at, {{ row }}.available_at,
                                             {{ row }}.first_tried_at))::double precision AS "age?",
    nullif(extract(epoch FROM now() - {{ row }}.first_tried_at), 0)::double precision AS "first_tried?"
{%- endmacro -%}

{#- The state of the direct routes, as `sighting!` decodes it. It is the same in every row, and saves
    a statement: whether a request must first look for debts and holds (P12), the server key of each
    inbox (P13), and on which server that was read. -#}
{%- macro direct_route_state() -%}
(SELECT EXISTS (SELECT FROM outbox_direct_consumer AS consumer WHERE consumer.behind_since IS NOT NULL)
            OR EXISTS (SELECT FROM outbox_hold AS h WHERE h.kind = 'queue' AND h.name > 'inbox:' AND h.name < 'inbox;'))
        AS "is_any_behind!",
    (SELECT json_agg(ARRAY[consumer.inbox, consumer.former_name, consumer.server_key])::text
     FROM outbox_direct_consumer AS consumer) AS "server_keys?",
    pg_postmaster_start_time() AS "server!"
{%- endmacro -%}
