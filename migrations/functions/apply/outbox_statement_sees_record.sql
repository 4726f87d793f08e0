-- This function reads a table, and is IMMUTABLE on purpose: PL/pgSQL takes no new snapshot for an
-- immutable expression. So this sees what the statement that called outbox_apply sees, which excludes
-- that statement's own writes. Nothing else tells the statements of one query string apart.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_statement_sees_record(wanted bigint) RETURNS boolean
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN EXISTS (SELECT FROM outbox_applied AS a WHERE a.message_id = wanted);
END
$$;

COMMENT ON FUNCTION outbox_statement_sees_record IS
    'Internal: only for outbox_apply';
