-- Execute: dispatcher, operator, receiver
CREATE OR REPLACE FUNCTION outbox_admit(own_source text, addresses text[]) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER AS $$
DECLARE
    pause text;
BEGIN
    PERFORM outbox_settle_move();
    pause := outbox_pause(own_source, addresses);
    IF pause IS NOT NULL THEN
        RAISE EXCEPTION '%', pause USING ERRCODE = 'OBOX2';
    END IF;

    IF NOT addresses <@ ARRAY(SELECT q.address COLLATE "default" FROM outbox_queue AS q) THEN
        INSERT INTO outbox_queue (address) SELECT DISTINCT unnest(addresses) ORDER BY 1 ON CONFLICT DO NOTHING;
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_admit IS
    'Before a process sends or receives: fails if the database is paused, and otherwise records its queues';
