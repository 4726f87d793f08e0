-- Called by inspect::sample. The last sample, with its times as ages now; 0 where there is no such message. And how many aggregate types have no route.
-- Locks nothing.
-- Never zero rows: the migration made the one there is.
SELECT extract(epoch FROM s.taken_at)::double precision AS "taken_at_seconds!",
       s.took_seconds AS "took_seconds!",
       s.pending AS "pending!",
       s.processing AS "processing!",
       s.done AS "done!",
       s.dead AS "dead!",
       s.parked AS "parked!",
       s.expired_leases AS "expired_leases!",
       s.gated_aggregates AS "gated_aggregates!",
       s.held_aggregates AS "held_aggregates!",
       s.waiting_behind_gates AS "waiting_behind_gates!",
       s.by_attempts AS "by_attempts!",
       s.highest_attempts AS "highest_attempts!",
       extract(epoch FROM now() - s.oldest_pending_at)::double precision AS oldest_pending_seconds,
       extract(epoch FROM now() - s.oldest_due_at)::double precision AS oldest_due_seconds,
       extract(epoch FROM now() - s.oldest_gate_at)::double precision AS oldest_gate_seconds,
       extract(epoch FROM now() - s.oldest_done_at)::double precision AS oldest_done_seconds,
       s.purged AS "purged!",
       (SELECT count(*)
        FROM outbox_destination AS d
        WHERE d.kind = 'aggregate_type' AND d.ends_at > now()) AS "unrouted_types!"
FROM outbox_sample AS s
