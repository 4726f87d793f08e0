-- Called by schema::role_prefix. The statement that takes given-up roles from the logins of this installation's service.
-- Locks nothing.
-- Never zero rows: always one. NULL: no such login can use another database; the usual case.
SELECT string_agg(DISTINCT format('REVOKE %s FROM %s', m.roleid::regrole, m.member::regrole), '; ')
FROM outbox_identity AS i
CROSS JOIN unnest(i.former_role_prefixes) AS given_up (prefix)
JOIN pg_roles AS former ON former.rolname ~ ('^' || given_up.prefix || '_[a-z]+$')
JOIN pg_auth_members AS m ON m.roleid = former.oid
WHERE given_up.prefix IN (SELECT s.prefix FROM outbox_shared_roles() AS s)
  AND pg_has_role(m.member, former.oid, 'USAGE')
  AND EXISTS (SELECT FROM pg_auth_members AS own
              JOIN pg_roles AS r ON r.oid = own.roleid
              WHERE own.member = m.member AND r.rolname IN (i.role_prefix || '_dispatcher', i.role_prefix || '_producer'))
