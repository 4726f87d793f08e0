-- Called by reconcile::subject. Whether the legacy marks cover consumer $1 and source $2, and only them.
-- Locks nothing.
-- Never zero rows: always one.
SELECT coalesce(bool_or(a.has_marks) FILTER (WHERE a.consumer = $1::text AND a.source = $2::text),
                bool_or(a.has_marks) FILTER (WHERE a.consumer = $1 AND a.source = ''),
                true) AS "may_cover!",
       $1 = '' OR coalesce(bool_and((a.consumer, a.source) = ($1, $2)) FILTER (WHERE a.has_marks),
                           false) AS "is_exclusive!"
FROM outbox_consumer_assignments AS a
