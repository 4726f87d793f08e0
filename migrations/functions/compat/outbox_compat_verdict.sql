-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_compat_verdict(verdict outbox_verdict) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN CASE verdict.action
        WHEN 'drop' THEN 'duplicate'
        WHEN 'gate' THEN verdict.code || ': ' || verdict.detail END;
END
$$;

COMMENT ON FUNCTION outbox_compat_verdict IS
    'Internal: converts the result of a deprecated function';
