-- Records each statement that updates a message.
CREATE TABLE seen (sql text);

CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO seen VALUES (current_query());
    RETURN NULL;
END $$;

CREATE TRIGGER see AFTER UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION see();
