-- Called by finalizer::statements. Writes fenced verdicts (P4), and makes due what follows a lane.
-- Locks each row, then its successor, FOR UPDATE SKIP LOCKED: a locked row delays no other.
-- A row that is missing from the result was not written: see busy.sql.
-- Parameters: ids, lease_versions, verdicts, delays, errors, broker_message_ids, broker_sequences
-- Parameters: queues, ends_lane, forced, error_codes, cause_keys, servers
--
-- lease_until is not compared: an expired lease that nobody took over still finalizes.
--
-- A success on a direct route can rest on commits in this database: its debts, or an inbox's store. A
-- failover can keep the claim and lose those. So on another server than the one in `servers`, the
-- message is sent again at once, and spends no attempt (P12).
--
-- If every verdict is `done`, the commit is asynchronous. After a server crash, those rows are
-- `processing` again, and are resent under the same ids. A claim commits synchronously, and so
-- flushes all earlier commits: no message is claimed behind one that could become unfinished again.
--
-- The successor is unparked and due as of now: behind everything that was due before, and ahead of
-- every cursor. It cannot be parked concurrently. park.sql parks only behind a pending row (or a dead
-- one, under its lock), so a park.sql that saw this row pending began before its claim committed.
-- This statement began later, and sees the successor. If it gets the lock, park.sql finds a new
-- version and leaves the row alone. If not, this verdict is retried. `forced` writes it anyway, so
-- that a forgotten transaction cannot keep a sent message unfinished; sweep.sql then unparks.
WITH verdict AS MATERIALIZED (
    SELECT v.id, v.lease_version, v.delay, v.error, v.broker_message_id, v.broker_sequence, v.ends_lane, v.forced,
           v.error_code, v.cause_key,
           CASE WHEN v.server <> pg_postmaster_start_time() THEN 'defer' ELSE v.verdict END AS verdict,
           CASE WHEN v.server <> pg_postmaster_start_time() THEN NULL ELSE v.queue END AS queue
    FROM unnest(@ids::bigint[], @lease_versions::bigint[], @verdicts::text[], @delays::double precision[],
                @errors::text[], @broker_message_ids::text[], @broker_sequences::text[], @queues::text[],
                @ends_lane::boolean[], @forced::boolean[], @error_codes::text[], @cause_keys::text[],
                @servers::timestamptz[])
        AS v (id, lease_version, verdict, delay, error, broker_message_id, broker_sequence, queue,
              ends_lane, forced, error_code, cause_key, server)
), asynchronous AS MATERIALIZED (
    SELECT set_config('synchronous_commit', 'off', true)
    WHERE NOT EXISTS (SELECT FROM verdict AS v WHERE v.verdict <> 'done')
), fenced AS MATERIALIZED (
    -- The verdicts whose row this statement has locked, and whose lease_version is still current.
    SELECT v.id, v.lease_version, v.verdict, v.delay, v.error, v.broker_message_id, v.broker_sequence, v.queue,
           v.error_code, v.cause_key, ready.id AS ready_id
    FROM verdict AS v
    -- LIMIT keeps conditions on the status out: with them, a plan made for an empty table would read a partial index
    -- from end to end to find one id.
    CROSS JOIN LATERAL (
        SELECT o.aggregate_id, o.status, o.lease_version
        FROM outbox AS o
        WHERE o.id = v.id
        LIMIT 1
        FOR UPDATE OF o SKIP LOCKED
    ) AS own
    LEFT JOIN LATERAL (
        SELECT n.id, n.status
        FROM outbox AS n
        WHERE v.verdict = 'done'
          AND v.ends_lane
          AND (n.aggregate_id, n.id) > (own.aggregate_id, v.id)
          AND (n.aggregate_id, n.id) <= (own.aggregate_id, 9223372036854775807::bigint)
          AND n.status IN ('pending', 'processing', 'dead')
        ORDER BY n.aggregate_id, n.id
        LIMIT 1
    ) AS next ON true
    LEFT JOIN LATERAL (
        SELECT o.id, o.status
        FROM outbox AS o
        WHERE next.status = 'pending'
          AND o.id = next.id
        LIMIT 1
        FOR UPDATE OF o SKIP LOCKED
    ) AS ready ON true
    WHERE own.status = 'processing'
      AND own.lease_version = v.lease_version
      AND (v.forced OR next.status IS DISTINCT FROM 'pending' OR ready.status = 'pending')
), written AS (
    UPDATE outbox AS o
    SET status = CASE f.verdict WHEN 'done' THEN 'done' WHEN 'dead' THEN 'dead' ELSE 'pending' END,
        available_at = CASE WHEN f.verdict IN ('backoff', 'defer')
                            THEN now() + make_interval(secs => f.delay)
                            ELSE o.available_at END,
        attempts = CASE WHEN f.verdict = 'defer' THEN greatest(o.attempts - 1, 0) ELSE o.attempts END,
        last_error = f.error,
        error_code = f.error_code,
        cause_key = f.cause_key,
        expired_leases = 0,
        crashes = 0,
        done_at = CASE WHEN f.verdict = 'done' THEN now() END,
        died_at = CASE WHEN f.verdict = 'dead' THEN now() END,
        -- found only if one of them is dead
        newest_at_death = CASE WHEN f.verdict = 'dead' THEN (SELECT n.id FROM outbox AS n ORDER BY n.id DESC LIMIT 1) END,
        broker_message_id = f.broker_message_id,
        broker_sequence = f.broker_sequence,
        queue = f.queue,
        lease_owner = NULL,
        lease_until = NULL
    FROM fenced AS f
    WHERE o.id = f.id
      AND o.lease_version = f.lease_version
    RETURNING o.id
), readied AS (
    UPDATE outbox AS o
    SET parked = false,
        available_at = greatest(o.available_at, now())
    WHERE o.id = ANY (ARRAY(SELECT f.ready_id FROM fenced AS f WHERE f.ready_id IS NOT NULL))
)
SELECT w.id AS "id!"
FROM written AS w
LEFT JOIN asynchronous ON true
