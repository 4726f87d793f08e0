-- Called by schema::inbox::required_types. The result of outbox_required_types, for any role and schema version.
-- Locks nothing.
-- Zero rows: no aggregate type requires outbox_apply.
SELECT unnest(convert_from(rtrim(t.tgargs, decode('00', 'hex')), getdatabaseencoding())::text[]) AS "name!"
FROM pg_trigger AS t
WHERE t.tgrelid = to_regclass('outbox') AND t.tgname = 'outbox_require_apply_for'
