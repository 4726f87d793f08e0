-- Called by Handler::new. The quoted name of the inbox's schema.
-- Locks nothing.
-- Never zero rows: it fails if the function is missing.
SELECT p.pronamespace::regnamespace::text AS "schema!"
FROM pg_proc AS p
WHERE p.oid = 'outbox_apply(text)'::regprocedure
