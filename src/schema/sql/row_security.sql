-- Called by schema::row_security. The tables of this installation whose row level security has no policy.
-- Locks nothing.
-- Zero rows: there is none, or only the owner uses the installation.
SELECT format('%s.%I', c.relnamespace::regnamespace, c.relname) AS "name!"
FROM pg_class AS anchor
JOIN pg_class AS c ON c.relnamespace = anchor.relnamespace AND c.relowner = anchor.relowner
  AND (c.relname = 'outbox' OR starts_with(c.relname, 'outbox_'))
WHERE anchor.oid = 'outbox_migrations'::regclass
  AND c.relrowsecurity
  AND NOT EXISTS (SELECT FROM pg_policy AS p WHERE p.polrelid = c.oid)
  AND EXISTS (SELECT FROM pg_attribute AS a CROSS JOIN aclexplode(anchor.relacl || a.attacl) AS g
              WHERE a.attrelid = anchor.oid AND g.grantee NOT IN (0, anchor.relowner))
ORDER BY c.relname
