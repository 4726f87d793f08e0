-- Body of the trigger function of an adopted table; migrate::adopt fills in the placeholders.
-- Locks the order guards of the rows' aggregates, in key order.
-- Zero rows: nothing is forwarded.
#variable_conflict use_column
DECLARE
    outbox_old text;
    outbox_new text;
    outbox_keys text;
    outbox_drafts text[];
    outbox_olds text[];
    outbox_news text[];
    outbox_places integer[];
    outbox_place integer;
    outbox_ranks integer[];
    outbox_ready integer := 0;
    outbox_batch record;
    outbox_is_valid boolean;
BEGIN
    -- Partitioned tables have row triggers only. Collect the statement's keys to lock them in order.
    IF TG_WHEN = 'BEFORE' THEN
        PERFORM set_config('outbox.adopt_deleted', '', true);
        BEGIN
            outbox_keys := coalesce(current_setting('outbox.adopt_keys', true), '');
            PERFORM set_config('outbox.adopt_keys', outbox_keys || ' ' || k.id, true)
            FROM (SELECT @key@ AS id FROM @new@) AS k
            WHERE k.id <> '' AND octet_length(outbox_keys) < 65536;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            NULL; -- The AFTER trigger meets the same error, and handles it.
        END;
        RETURN NEW;
    END IF;

    -- A new draft may reuse the key of a deleted row that was forwarded.
    IF @has_drafts@ AND TG_OP = 'INSERT' THEN
        BEGIN
            IF TG_LEVEL = 'STATEMENT' THEN
                outbox_drafts := ARRAY(SELECT @row_key@ FROM written AS r WHERE (@forwards@) IS NOT TRUE);
            ELSIF coalesce(current_setting('outbox.adopt_deleted', true), '') = '' THEN
                outbox_drafts := ARRAY(SELECT @row_key@ FROM @new@ WHERE (@forwards@) IS NOT TRUE);
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            NULL; -- `outbox check` reports the column that is gone.
        END;
        IF outbox_drafts <> '{}' THEN
            -- Planned each time: a plan made for the empty table would scan it.
            EXECUTE 'DELETE FROM outbox_adopt_forwarded WHERE row_key = ANY ($1)' USING outbox_drafts;
        END IF;
    END IF;

    IF (TG_LEVEL = 'ROW' OR TG_OP = 'UPDATE')
       AND current_setting('outbox.adopt_marking', true) = 'on' AND pg_trigger_depth() = 1 THEN
        RETURN NULL;
    END IF;

    IF TG_LEVEL = 'ROW' THEN
        BEGIN
            IF TG_OP <> 'INSERT' THEN
                SELECT @state@ INTO outbox_old FROM @old@;
            END IF;
            IF TG_OP <> 'DELETE' THEN
                SELECT @state@ INTO outbox_new FROM @new@;
            END IF;
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            SELECT CASE o.parts[1] WHEN 'false' THEN '' ELSE coalesce(o.parts[2], '?') END,
                   CASE n.parts[1] WHEN 'false' THEN '' ELSE coalesce(n.parts[2], '?') END
            INTO outbox_old, outbox_new
            FROM outbox_adopt_map(TG_RELID, OLD::text, @state_expressions@) AS o,
                 outbox_adopt_map(TG_RELID, NEW::text, @state_expressions@) AS n;
        END;
        IF NOT outbox_adopt_is_new(TG_OP, outbox_old, outbox_new) THEN
            RETURN NULL;
        END IF;
        outbox_keys := current_setting('outbox.adopt_keys', true);
        IF outbox_keys <> '' THEN
            PERFORM outbox_adopt_lock(string_to_array(outbox_keys, ' ')),
                    set_config('outbox.adopt_keys', '', true);
        END IF;
    ELSIF TG_OP = 'UPDATE' THEN
        -- A row has the same place in both transition tables.
        BEGIN
            outbox_olds := ARRAY(SELECT @state@ FROM replaced AS r);
            outbox_news := ARRAY(SELECT @state@ FROM written AS r);
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            outbox_olds := ARRAY(
                SELECT CASE m.parts[1] WHEN 'false' THEN '' ELSE coalesce(m.parts[2], '?') END
                FROM replaced AS r, outbox_adopt_map(TG_RELID, ROW(r.*)::text, @state_expressions@) AS m);
            outbox_news := ARRAY(
                SELECT CASE m.parts[1] WHEN 'false' THEN '' ELSE coalesce(m.parts[2], '?') END
                FROM written AS r, outbox_adopt_map(TG_RELID, ROW(r.*)::text, @state_expressions@) AS m);
        END;
        IF outbox_olds = outbox_news THEN
            RETURN NULL;
        END IF;
        BEGIN
            outbox_places := ARRAY(SELECT row_number() OVER () FROM written AS r ORDER BY @order@1);
        EXCEPTION WHEN OTHERS OR assert_failure THEN
            outbox_places := ARRAY(SELECT generate_series(1, cardinality(outbox_news)));
        END;
        outbox_ranks := array_fill(cardinality(outbox_news) + 1, ARRAY[cardinality(outbox_news)]);
        FOREACH outbox_place IN ARRAY outbox_places LOOP
            IF outbox_adopt_is_new(TG_OP, outbox_olds[outbox_place], outbox_news[outbox_place]) THEN
                outbox_ready := outbox_ready + 1;
                outbox_ranks[outbox_place] := outbox_ready;
            END IF;
        END LOOP;
        IF outbox_ready = 0 THEN
            RETURN NULL;
        END IF;
    END IF;

    -- This block only reads, so its subtransaction takes no transaction id.
    BEGIN
        IF TG_LEVEL = 'ROW' THEN
            SELECT @batch@ INTO outbox_batch
            FROM (SELECT @parts@ FROM @new@ OFFSET 0) AS m;
        ELSIF TG_OP = 'UPDATE' THEN
            SELECT @batch@ INTO outbox_batch
            FROM (SELECT @parts@ FROM @ready@ AS r WHERE @forwards@ OFFSET 0) AS m;
        ELSE
            SELECT @batch@ INTO outbox_batch
            FROM (SELECT @parts@ FROM written AS r WHERE @forwards@ OFFSET 0) AS m;
        END IF;
        outbox_is_valid := outbox_batch.is_valid;
    EXCEPTION WHEN OTHERS OR assert_failure THEN
        outbox_is_valid := false;
    END;

    IF outbox_is_valid IS NULL THEN
        RETURN NULL;
    ELSIF outbox_is_valid THEN
        PERFORM outbox_adopt_lock(outbox_batch.keys), set_config('outbox.guarded', 'on', true);
        INSERT INTO outbox
            (aggregate_type, aggregate_id, event_type, payload, headers, available_at, ordered)
        SELECT * FROM unnest(outbox_batch.types, outbox_batch.ids, outbox_batch.events,
                             outbox_batch.payloads, outbox_batch.headers, outbox_batch.times,
                             outbox_batch.ordered);
        PERFORM set_config('outbox.guarded', '', true);
    ELSIF TG_LEVEL = 'ROW' THEN
        @invalid_row@;
    ELSIF TG_OP = 'UPDATE' THEN
        PERFORM outbox_adopt_lock(array_agg(m.parts[1]))
        FROM @ready@ AS r, outbox_adopt_map(TG_RELID, ROW(r.*)::text, @key_expression@) AS m;
        @invalid_ready@;
    ELSE
        PERFORM outbox_adopt_lock(array_agg(m.parts[1]))
        FROM written AS r, outbox_adopt_map(TG_RELID, ROW(r.*)::text, @key_expression@) AS m;
        @invalid_rows@;
    END IF;
    RETURN NULL;
END
