-- Called by inspect::audit. Answers by people, newest first, with ids below $1, at most $2; of the message $3 or of the aggregate $4 alone where these are given.
-- Locks nothing.
-- Zero rows: nothing of that was answered, or the last page was read.
SELECT a.id AS "id!",
       a.answered_at AS "answered_at!",
       a.answered_by AS "answered_by!",
       a.login,
       a.action AS "action!",
       a.kind AS "kind!",
       a.name AS "name!",
       a.aggregate_id,
       a.reason,
       a.before AS "before!",
       a.after AS "after!"
-- One branch per filter, so that a generic plan uses the filter's index.
FROM ((SELECT e.* FROM outbox_audit AS e
       WHERE $3::text IS NULL AND $4::text IS NULL AND e.id < $1::bigint
       ORDER BY e.id DESC
       LIMIT $2::bigint)
      UNION ALL
      (SELECT e.* FROM outbox_audit AS e
       WHERE $3::text IS NULL AND $4::text IS NOT NULL
         AND (e.aggregate_id, e.id) > ($4::text, 0::bigint)
         AND (e.aggregate_id, e.id) < ($4::text, $1::bigint)
       ORDER BY e.aggregate_id DESC, e.id DESC
       LIMIT $2::bigint)
      UNION ALL
      -- A resend or a repair has one entry for all its aggregates, which lists the first 1,000. The others are found by
      -- the resend's items, until a purge deletes those.
      (SELECT e.* FROM unnest(ARRAY['outbox', 'queue']) AS k (kind)
       CROSS JOIN LATERAL (SELECT e.* FROM outbox_audit AS e WHERE e.kind = k.kind ORDER BY e.name, e.id OFFSET 0) AS e
       WHERE $3::text IS NULL AND $4::text IS NOT NULL
         AND e.action = 'resend' AND e.aggregate_id IS NULL AND e.id < $1::bigint
         AND (e.after -> 'aggregates' ? $4::text OR EXISTS (
             SELECT FROM outbox_resend_item AS i
             WHERE i.resend_id = substring(e.name FROM '^resend ([0-9]{1,18})$')::bigint
               AND i.result = ANY ('{pending, resent, purged, erased, unsendable}')
               AND i.aggregate_id = $4::text AND i.aggregate_id <> ''
             OFFSET 0))
       ORDER BY e.id DESC
       LIMIT $2::bigint)
      UNION ALL
      (SELECT own.* FROM unnest(ARRAY['message', 'payload']) AS k (kind)
       CROSS JOIN LATERAL (
           SELECT e.* FROM outbox_audit AS e
           WHERE e.kind = k.kind
             AND (e.name, e.id) > ($3::text, 0::bigint) AND (e.name, e.id) < ($3::text, $1::bigint)
             AND ($4::text IS NULL OR e.aggregate_id = $4::text)
           ORDER BY e.name DESC, e.id DESC
           LIMIT $2::bigint) AS own
       WHERE $3::text IS NOT NULL)) AS a
ORDER BY a.id DESC
LIMIT $2::bigint
