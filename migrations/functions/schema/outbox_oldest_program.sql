-- Programs read the number from the catalog, which needs no privilege and works on every schema.
-- Keep the body in this form.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_oldest_program() RETURNS integer LANGUAGE sql IMMUTABLE AS 'SELECT 52';

COMMENT ON FUNCTION outbox_oldest_program IS
    'The oldest program that may use this schema, as the schema version that it was built for';
