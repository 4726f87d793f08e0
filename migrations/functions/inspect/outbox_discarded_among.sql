-- Execute: public
CREATE OR REPLACE FUNCTION outbox_discarded_among(event_types text[]) RETURNS text
LANGUAGE plpgsql STABLE SECURITY DEFINER AS $$
BEGIN
    RETURN (SELECT 'the inbox would discard ' || string_agg(DISTINCT t.name, ', ' ORDER BY t.name)
                   || ', although there are functions for them: add each type to `event-type` in outbox.toml, and '
                   || 'run `outbox migrate`'
            FROM unnest(event_types) AS t (name)
            WHERE EXISTS (SELECT FROM outbox_subscription)
              AND NOT EXISTS (SELECT FROM outbox_subscription AS s
                              WHERE s.event_type = regexp_replace(t.name COLLATE "C", '([.]v[0-9]+)+$', '')));
END
$$;

COMMENT ON FUNCTION outbox_discarded_among IS
    'For a handler''s check at its start: an error text if the inbox would discard any of these event types, or NULL';
