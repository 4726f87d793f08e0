-- Called by operator::resolve. As retry.sql, with the payload $5 and the headers $6 if given, and without the headers $7.
-- Locks the rows in id order, and waits.
-- A row that is missing from the result no longer has the status $8 and the lease version $2.
WITH seen AS MATERIALIZED (
    SELECT own.id, own.status, own.attempts, own.last_error, own.died_at, own.payload, own.headers, own.size_bytes
    FROM (SELECT d.id, d.lease_version
          FROM unnest($1::bigint[], $2::bigint[]) AS d (id, lease_version)
          ORDER BY d.id) AS death
    CROSS JOIN LATERAL (
        SELECT o.id, o.status, o.lease_version, o.attempts, o.last_error, o.died_at, o.payload, o.headers, o.size_bytes
        FROM outbox AS o
        WHERE o.id = death.id
        LIMIT 1
        FOR UPDATE OF o
    ) AS own
    WHERE own.status = $8::text
      AND own.lease_version = death.lease_version
), answered AS (
    UPDATE outbox AS o
    SET status = 'pending',
        -- A text body stays one, and the reserved header is never removed.
        payload = coalesce(CASE WHEN o.headers ? 'outbox:body' THEN to_jsonb($5::text) ELSE $5::text::jsonb END,
                           o.payload),
        -- New headers change neither that the body is binary nor what caused the message, unless $7 removes those.
        headers = (outbox_with_cause(
                       jsonb_strip_nulls(jsonb_build_object(
                           'outbox-binary', CASE WHEN o.headers ? 'outbox:body' THEN o.headers -> 'outbox-binary' END))
                           || coalesce($6::text::jsonb, o.headers),
                       o.headers ->> 'outbox-cause')
                   - $7::text[])
            || jsonb_strip_nulls(jsonb_build_object('outbox:body', o.headers -> 'outbox:body')),
        -- it was parked only if a person declared it dead by hand
        parked = false,
        attempts = 0,
        -- A held message keeps its producer's delay.
        available_at = CASE WHEN o.status = 'pending' AND o.last_error IS NULL
                            THEN greatest(o.available_at, now()) ELSE now() END,
        died_at = NULL
    WHERE o.id = ANY (ARRAY(SELECT d.id FROM seen AS d))
    RETURNING o.id, o.aggregate_id, o.status, o.attempts, o.size_bytes
), recorded AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
    SELECT $3::text, 'replace', 'message', a.id::text, a.aggregate_id, $4::text,
           jsonb_build_object('status', d.status, 'attempts', d.attempts, 'last_error', d.last_error, 'died_at', d.died_at,
                              'size_bytes', d.size_bytes),
           jsonb_build_object('status', a.status, 'attempts', a.attempts, 'size_bytes', a.size_bytes)
    FROM answered AS a
    JOIN seen AS d ON d.id = a.id
    ORDER BY a.id
    RETURNING id, name
), kept AS (
    INSERT INTO outbox_replaced (message_id, audit_id, payload, headers)
    SELECT d.id, r.id,
           CASE WHEN $5::text IS NOT NULL OR d.headers ? 'outbox:body' THEN d.payload END,
           CASE WHEN $6::text IS NOT NULL OR $7::text[] <> '{}' THEN d.headers END
    FROM recorded AS r
    JOIN seen AS d ON d.id = r.name::bigint
)
SELECT a.id AS "id!"
FROM answered AS a
