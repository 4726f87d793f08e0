-- A dispatcher puts what a handler has said after "; response: ". That text may quote the payload. `text` is NULL
-- if the error has none, or withholds it already.
--
-- Execute: owner
CREATE OR REPLACE FUNCTION outbox_split_error(error text, OUT withheld text, OUT text text)
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
    separator CONSTANT text := '; response: ';
    placeholder CONSTANT text := '(withheld)';
    place CONSTANT integer := nullif(strpos(error, separator), 0);
BEGIN
    text := nullif(substr(error, place + length(separator)), placeholder);
    withheld := coalesce(left(error, place - 1) || separator || placeholder, error);
END
$$;

COMMENT ON FUNCTION outbox_split_error IS
    'Internal: an error as every reader may see it, and the handler''s text that this withholds';
