-- An ordinary message resembles no record and no earlier message of the array, and has its aggregate's
-- highest id so far. It needs no verdict of its own, so a new rule for duplicates or gates must also
-- exclude its messages here, and in the first statement of outbox_classify.
--
-- Every message must have a source and an outbox's id.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_classify_ordinary(messages outbox_incoming[]) RETURNS integer[]
LANGUAGE plpgsql AS $$
DECLARE
    no_source CONSTANT text := 'outbox:unknown';
BEGIN
    RETURN ARRAY(
        SELECT m.place
        FROM (SELECT u.*, max(u.outbox_id) OVER (PARTITION BY u.aggregate_id ORDER BY u.place) AS highest
              FROM (SELECT (unnest(messages)).aggregate_id COLLATE "C", (unnest(messages)).outbox_id,
                           generate_subscripts(messages, 1) AS place) AS u) AS m
        WHERE m.outbox_id = m.highest
          AND array_position(ARRAY(SELECT (unnest(messages)).outbox_id), m.outbox_id) = m.place
          AND NOT messages[m.place].headers ? 'outbox:moved-to'
          AND (messages[m.place].kafka ? 'alias') IS NOT TRUE
          AND NOT EXISTS (
              SELECT FROM outbox_received AS r WHERE r.producer_id = messages[m.place].producer_id
              UNION ALL
              SELECT FROM outbox_received_traits AS t
              WHERE t.is_foreign AND t.body_hash = messages[m.place].body_hash
              UNION ALL
              SELECT FROM outbox_received_expired AS e
              WHERE e.aggregate_id = m.aggregate_id AND e.outbox_id >= m.outbox_id
              UNION ALL
              SELECT FROM outbox_received AS r
              WHERE r.aggregate_id = m.aggregate_id AND r.source = messages[m.place].source
                AND r.outbox_id > m.outbox_id
              UNION ALL
              SELECT FROM outbox_received AS r
              WHERE r.aggregate_id = m.aggregate_id AND r.source = no_source
                AND r.outbox_id > m.outbox_id));
END
$$;

COMMENT ON FUNCTION outbox_classify_ordinary IS
    'Internal: the places of the messages that are certainly new and in order';
