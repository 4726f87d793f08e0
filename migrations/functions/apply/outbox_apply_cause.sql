-- P11. `identity` is what a restore does not change. A message that has a cause may be a replay with a new id, so it is
-- known by that cause. Two inboxes are two consumers, and `--apply-again` is a deliberate repeat.
--
-- PostgreSQL inlines this function.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_apply_cause(source text, producer_id text, first_identity jsonb, reapplications integer)
RETURNS text LANGUAGE sql AS $$
    SELECT jsonb_build_object(
        'source', source, 'id', producer_id,
        'identity', jsonb_build_array(
            current_schema(), coalesce(first_identity, jsonb_build_array(source, producer_id)), reapplications),
        'handling', (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)::text
$$;

COMMENT ON FUNCTION outbox_apply_cause IS
    'Internal: the value of the setting outbox.cause while a message is applied';
