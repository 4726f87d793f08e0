-- From `outbox adopt events --print` of the last release. Do not reformat: the program parses it.
CREATE FUNCTION "public"."outbox_adopt public.events"() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = "public", pg_temp AS $outbox$
BEGIN
WITH message AS MATERIALIZED (
    SELECT r."aggregate_type"::text AS aggregate_type, r."aggregate_id"::text AS aggregate_id, (upper(event_type))::text AS event_type,
           coalesce(r."payload"::jsonb, 'null') AS payload, jsonb_strip_nulls(jsonb_build_object('id', r."id"::text)) AS headers,
           row_number() OVER () AS place
    FROM written AS r
    WHERE aggregate_id <> 'other'
), refused AS (
    SELECT outbox_enqueue(m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers) AS id
    FROM message AS m
    WHERE outbox_refusal(m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers, true) IS NOT NULL
), guarded AS (
    INSERT INTO outbox_guard (aggregate_id)
    SELECT DISTINCT m.aggregate_id COLLATE "C"
    FROM message AS m
    WHERE (SELECT count(r.id) FROM refused AS r) = 0
    ORDER BY m.aggregate_id COLLATE "C"
    ON CONFLICT (aggregate_id) DO UPDATE SET aggregate_id = excluded.aggregate_id WHERE false
    RETURNING aggregate_id
)
INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers)
    SELECT m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers
    FROM message AS m
    WHERE (SELECT count(*) FROM guarded) >= 0
    ORDER BY m.place;
RETURN NULL;
END
$outbox$;
REVOKE ALL ON FUNCTION "public"."outbox_adopt public.events" FROM PUBLIC;
-- by its arguments, `outbox adopt --drop` finds the rows that are in the outbox, and marks them
CREATE TRIGGER outbox_adopt AFTER INSERT ON "public"."events" REFERENCING NEW TABLE AS written
    FOR EACH STATEMENT EXECUTE FUNCTION "public"."outbox_adopt public.events"('("sent_at" IS NULL) AND (aggregate_id <> ''other'')', '"sent_at" = now()');
