-- Called by schema::role_prefix. The stored prefix, and whether this role may choose one.
-- Locks nothing.
-- Never zero rows: always one.
SELECT (SELECT i.role_prefix FROM outbox_identity AS i) AS prefix,
       has_function_privilege('outbox_role_prefix'::regproc, 'EXECUTE') AS "may_choose!"
