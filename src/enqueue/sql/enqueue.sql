-- Called by enqueue_many, inside the producer's own transaction.
-- Locks the guard row of each aggregate, in the order of their ids, until the transaction ends; waits for other producers of these aggregates.
-- Never zero rows: one, with the ids of all messages in the order given.
--
-- The guard comes first: the condition on it is evaluated once, before any id is drawn. So whoever waited for another
-- producer of an aggregate has the higher id (P2). A guard row that is there already is locked by DO UPDATE and not written.
--
-- ORDER BY is evaluated before the identity is drawn, too, so ids rise in the order the messages were given.
--
-- While it takes a guard, application_name shows the aggregate: see inspect/sql/guard_waits.sql.
-- outbox.guarded is on during the INSERT, so that the trigger outbox_guard does not take the guards again.
WITH application AS MATERIALIZED (
    SELECT current_setting('application_name') AS name
), message AS MATERIALIZED (
    SELECT m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, m.available_at, m.ordered, m.place
    FROM unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::timestamptz[], $7::boolean[])
        WITH ORDINALITY AS m (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered, place)
), guarded AS (
    INSERT INTO outbox_guard (aggregate_id)
    SELECT sorted.id
    FROM (SELECT DISTINCT m.aggregate_id COLLATE "C" AS id
          FROM message AS m
          WHERE m.ordered
          ORDER BY m.aggregate_id COLLATE "C"
          OFFSET 0) AS sorted
    WHERE set_config('application_name',
                     ('guard: ' || sorted.id || ' | ' || (SELECT a.name FROM application AS a))::name, true) IS NOT NULL
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false
    RETURNING aggregate_id
), written AS (
    INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered)
    SELECT m.aggregate_type, m.aggregate_id, m.event_type, m.payload::jsonb, m.headers::jsonb,
           coalesce(m.available_at, now()), m.ordered
    FROM message AS m
    WHERE (SELECT set_config('outbox.guarded', 'on', true) IS NOT NULL AND count(*) >= 0 FROM guarded)
    ORDER BY m.place
    RETURNING id
)
SELECT coalesce(array_agg(w.id ORDER BY w.id), '{}') AS "ids!",
       set_config('outbox.guarded', '', true) AS guarded,
       set_config('application_name', (SELECT a.name FROM application AS a)::name, true) AS application_name
FROM written AS w
