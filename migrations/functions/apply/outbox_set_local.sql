-- RDS Proxy pins a connection that sends SET or set_config, but not one that calls a function.
--
-- Execute: public
CREATE OR REPLACE FUNCTION outbox_set_local(setting text, value text) RETURNS text
LANGUAGE sql AS $$
    SELECT pg_catalog.set_config(setting, value, true)
$$;

COMMENT ON FUNCTION outbox_set_local IS
    'Changes a setting until the transaction ends, with the privileges of its caller';
