-- Lets an inbox wait for the predecessor that a message names. It rewrites no table.

CREATE TABLE outbox_absent (
    aggregate_id text COLLATE "C" NOT NULL,
    source text COLLATE "C" NOT NULL,
    outbox_id bigint NOT NULL,
    state text COLLATE "C" NOT NULL
        CONSTRAINT outbox_absent_state_known CHECK (state IN ('awaited', 'discarded', 'excluded', 'abandoned')),
    event_type text,
    is_from_topic boolean NOT NULL DEFAULT false,
    noted_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (aggregate_id, source, outbox_id)
);
CREATE INDEX outbox_absent_awaited ON outbox_absent (aggregate_id, source, outbox_id) WHERE state = 'awaited';
CREATE INDEX outbox_absent_age ON outbox_absent (noted_at) WHERE state = 'discarded';
COMMENT ON TABLE outbox_absent IS
    'The producers'' messages that an inbox knows of, but does not have';
COMMENT ON COLUMN outbox_absent.state IS
    'awaited: a successor has named it. discarded: the inbox does not take its type. excluded: a repair has left it out. abandoned: an operator has ended the wait';

CREATE TABLE outbox_wait (
    aggregate_id text COLLATE "C" PRIMARY KEY,
    message_id bigint NOT NULL,
    since timestamptz NOT NULL DEFAULT now()
);
COMMENT ON TABLE outbox_wait IS
    'The aggregates of an inbox that wait for a predecessor, each with the gate that holds its later messages back';

CREATE TABLE outbox_reading (
    queue text COLLATE "C" NOT NULL,
    stream text COLLATE "C" NOT NULL,
    since timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (queue, stream)
);
COMMENT ON TABLE outbox_reading IS
    'Since when an inbox has read each queue. It awaits no message that was sent before that';
COMMENT ON COLUMN outbox_reading.stream IS
    'Empty for the whole queue. Behind a topic, which may filter: a source, an aggregate type and an event type';

INSERT INTO outbox_reading (queue, stream)
SELECT DISTINCT split_part(known.queue, '/', -1), ''
FROM outbox_destination AS d, unnest(d.source_queues || d.source_queue) AS known (queue)
WHERE known.queue IS NOT NULL;

ALTER TABLE outbox_identity ADD COLUMN waits_for_predecessors boolean NOT NULL DEFAULT true;

ALTER TYPE outbox_incoming ADD ATTRIBUTE link text;

ALTER TABLE outbox_audit
    DROP CONSTRAINT outbox_audit_action_known,
    ADD CONSTRAINT outbox_audit_action_known CHECK (
        action IN ('retry', 'replace', 'skip', 'hold', 'unhold', 'recover', 'source', 'erase', 'resend',
                   'cancel', 'view', 'reapply', 'reschedule', 'repartition', 'acknowledge', 'add', 'remove',
                   'rename', 'unskip', 'heal', 'reorder', 'abandon')) NOT VALID;

DO $$
DECLARE
    name text;
    reader regrole;
BEGIN
    FOREACH name IN ARRAY ARRAY['outbox_absent', 'outbox_wait', 'outbox_reading'] LOOP
        EXECUTE format('ALTER TABLE %I OWNER TO %s', name,
                       (SELECT relowner::regrole FROM pg_class WHERE oid = 'outbox'::regclass));
    END LOOP;

    -- Roles can have any prefix. Those that see what an inbox discards may also see what it waits for.
    FOR reader IN
        SELECT DISTINCT acl.grantee::regrole
        FROM pg_class AS c, aclexplode(c.relacl) AS acl
        WHERE c.oid = 'outbox_discard'::regclass AND acl.privilege_type = 'SELECT'
          AND acl.grantee NOT IN (0, c.relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON outbox_absent, outbox_wait TO %s', reader);
    END LOOP;
END
$$;
