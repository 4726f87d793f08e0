-- Called by reconcile::states. What legacy marks alone prove of the messages (aggregate $1, id $2).
-- Locks nothing.
-- Never zero rows: one per message, in order.
SELECT coalesce((SELECT CASE WHEN c.last_id = w.id THEN 'applied'
                             WHEN c.last_id > w.id THEN 'legacy_mark' END
                 FROM outbox_consumed AS c WHERE c.aggregate_id = w.aggregate_id),
                'absent') AS "state!: State",
       NULL::text AS "other_source?", '{}'::bigint[] AS "versions!"
FROM unnest($1::text[], $2::bigint[]) WITH ORDINALITY AS w (aggregate_id, id, place)
ORDER BY w.place
