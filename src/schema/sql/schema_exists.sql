-- Called by schema::create_schema. Whether there is a schema of this name: to create one takes a right, also where it is there.
-- Locks nothing.
-- Never zero rows: always one.
SELECT EXISTS (SELECT FROM pg_namespace AS n WHERE n.nspname = $1::text) AS "exists!"
