-- Called by inbox::external::acknowledge. Operator $2 dismisses the unhandled events of the types $1, for the reason $3.
-- Locks those rows of outbox_unhandled, and waits.
-- Zero rows: these types have none, and nothing is audited.
WITH dismissed AS (
    DELETE FROM outbox_unhandled AS u WHERE u.event_type = ANY ($1::text[]) RETURNING u.event_type
), counted AS (
    SELECT d.event_type, count(*) AS events FROM dismissed AS d GROUP BY d.event_type
), audited AS (
    INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
    SELECT $2::text, 'acknowledge', 'outbox', 'outbox', $3::text,
           jsonb_build_object('unhandled', jsonb_object_agg(c.event_type, c.events)), '{}'
    FROM counted AS c
    HAVING count(*) > 0
)
SELECT c.event_type AS "event_type!", c.events AS "events!" FROM counted AS c
