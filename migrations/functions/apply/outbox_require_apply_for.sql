-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_require_apply_for(aggregate_type text, is_required boolean DEFAULT true)
RETURNS void LANGUAGE plpgsql
SET search_path FROM CURRENT AS $$
DECLARE
    wanted CONSTANT text := aggregate_type;
    types text[];
    sender text;
    unfinished bigint;
BEGIN
    IF (wanted <> '' AND wanted !~ '[,*]' AND is_required IS NOT NULL) IS NOT TRUE THEN
        RAISE EXCEPTION 'expected one whole aggregate type, not a list or a pattern: name each separately'
            USING ERRCODE = 'invalid_parameter_value';
    ELSIF EXISTS (SELECT FROM pg_trigger AS t
                  WHERE t.tgrelid = 'outbox'::regclass AND t.tgname = 'outbox_inbox') THEN
        RAISE EXCEPTION 'schema % is an inbox: use --require-apply, which covers all of its types',
            current_schema() USING ERRCODE = 'object_not_in_prerequisite_state';
    ELSIF (wanted = ANY (outbox_required_types())) = is_required THEN
        RETURN;
    END IF;

    -- This mode also waits for the open transactions of handlers.
    LOCK outbox IN ACCESS EXCLUSIVE MODE;
    types := array_remove(outbox_required_types(), wanted);
    IF is_required THEN
        -- P10: what it sends could not become done, so the handler would apply it as well.
        SELECT min(d.reported_by) INTO sender FROM outbox_destination AS d
        WHERE d.kind = 'dispatcher' AND d.routes_until > now()
          AND coalesce(d.routes -> wanted, d.routes -> '') #>> '{}' NOT IN ('a webhook', 'handler');
        IF sender IS NOT NULL THEN
            RAISE EXCEPTION 'dispatcher % sends aggregate type % elsewhere than to a handler: stop it '
                'first; for `outbox dev`, add the type to `require-apply-for` in outbox.toml', sender, wanted
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
        types := types || wanted;
    ELSE
        -- P10: an inbox does not know this record, and would apply the message again.
        SELECT min(o.id) INTO unfinished FROM outbox AS o
        WHERE o.status IN ('pending', 'processing', 'dead') AND o.aggregate_type = wanted
          AND (o.status = 'processing' OR o.lease_expired_at IS NOT NULL
               OR EXISTS (SELECT FROM outbox_response AS s WHERE (s.message_id, s.kind) = (o.id, 'timeout'))
               OR EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = o.id));
        IF unfinished IS NOT NULL THEN
            RAISE EXCEPTION 'message % may be applied but is not done, so another destination could '
                'apply it again: let its handler finish it or resolve it, and hold the type',
                unfinished USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
    END IF;

    IF types = '{}' THEN
        DROP TRIGGER IF EXISTS outbox_require_apply_for ON outbox;
    ELSE
        EXECUTE format('CREATE OR REPLACE TRIGGER outbox_require_apply_for '
            'BEFORE UPDATE OF status ON outbox FOR EACH ROW '
            'WHEN (NEW.status = ''done'' AND OLD.status <> ''done'' AND NEW.skip_reason IS NULL '
            'AND NEW.aggregate_type = ANY (%1$L::text[])) '
            'EXECUTE FUNCTION outbox_require_apply(%1$L)', types);
    END IF;
END
$$;

COMMENT ON FUNCTION outbox_require_apply_for IS
    'For migrations: sets whether an outbox''s messages of this type are done only with their record';
