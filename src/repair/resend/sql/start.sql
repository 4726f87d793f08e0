-- Called by resend::start_resend, after lock.sql. Starts the draft $1, and audits its selection $2.
-- Locks the draft.
-- Zero rows: another resend to its queue has run meanwhile, or a purge could soon delete its items.
WITH started AS (
    UPDATE outbox_resend AS r
    SET state = 'running', started_at = now(), purged_before = $3::timestamptz
    WHERE r.id = $1::bigint AND r.state = 'draft' AND r.started_at > now() - interval '12 hours'
      AND NOT EXISTS (SELECT FROM outbox_resend AS other
                      WHERE (other.state = 'running' OR other.finished_at > r.started_at)
                        AND other.queue IS NOT DISTINCT FROM r.queue)
    RETURNING r.*
)
INSERT INTO outbox_audit (answered_by, action, kind, name, aggregate_id, reason, before, after)
SELECT s.started_by, 'resend', 'outbox', 'resend ' || s.id,
       CASE WHEN jsonb_array_length($2::jsonb -> 'aggregates') = 1 THEN $2 #>> '{aggregates,0}' END,
       s.reason, '{}', jsonb_strip_nulls(jsonb_build_object(
           'purpose', CASE WHEN s.queue IS NULL THEN 'again' ELSE 'missing' END, 'selection', $2,
           'selected', s.selected, 'queue_url', s.queue_url, 'source', s.source, 'holds', s.holds,
           -- For inspect/sql/audit.sql, once the items are purged.
           'aggregates', ARRAY(SELECT DISTINCT i.aggregate_id FROM outbox_resend_item AS i
                               WHERE i.resend_id = s.id AND i.result = 'pending' AND i.aggregate_id <> ''
                               ORDER BY i.aggregate_id LIMIT 1000)))
FROM started AS s
