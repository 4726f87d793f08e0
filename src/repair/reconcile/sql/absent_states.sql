-- Called by reconcile::absent. What the inbox has noted of the messages (aggregate $1, id $2) of source $3.
-- Locks nothing.
-- Zero rows: it has noted none of them as absent.
SELECT m.id AS "id!", noted.state AS "absence!: Absence"
FROM unnest($1::text[], $2::bigint[]) AS m (aggregate_id, id)
CROSS JOIN LATERAL (
    SELECT a.state::text FROM outbox_absent AS a
    WHERE a.aggregate_id = m.aggregate_id AND a.source = $3::text AND a.outbox_id = m.id
    LIMIT 1) AS noted
