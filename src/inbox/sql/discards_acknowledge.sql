-- Called by inbox::discards::acknowledge. Operator $2 acknowledges the event types $1, for the reason $3.
-- Locks nothing: it adds a row to each type, so that it waits for no store.
-- Zero rows: $1 is empty.
WITH added AS (
    INSERT INTO outbox_discard (event_type, is_acknowledged)
    SELECT left(t.name, 200), true FROM unnest($1::text[]) AS t (name)
    WHERE NOT EXISTS (SELECT FROM outbox_discard AS d WHERE d.event_type = left(t.name, 200) AND d.is_acknowledged)
)
INSERT INTO outbox_audit (answered_by, action, kind, name, reason, before, after)
SELECT $2::text, 'acknowledge', 'outbox', 'outbox', $3::text, '{}', jsonb_build_object('discards', $1::text[])
WHERE cardinality($1::text[]) > 0
