-- The business side of the demo: what a shop would have anyway. The outbox itself comes from `outbox migrate`.
CREATE TABLE orders (
    id           bigint PRIMARY KEY,
    step         integer NOT NULL DEFAULT 0, -- events so far
    state        text    NOT NULL DEFAULT 'Cart',
    amount_cents bigint  NOT NULL
);
CREATE TABLE merchants (
    merchant      text   PRIMARY KEY,
    entries       bigint NOT NULL DEFAULT 0,
    balance_cents bigint NOT NULL DEFAULT 0
);

-- The consumer's side, which usually has a database of its own.
CREATE TABLE accounts (name text PRIMARY KEY);
INSERT INTO accounts VALUES ('card'), ('gift card'), ('merchant');
-- message_id is not unique: a message that is applied twice must show.
CREATE TABLE ledger (
    entry        bigint GENERATED ALWAYS AS IDENTITY,
    message_id   bigint NOT NULL,
    aggregate_id text   NOT NULL,
    seq          bigint NOT NULL,
    event_type   text   NOT NULL,
    account      text   NOT NULL REFERENCES accounts,
    cents        bigint NOT NULL,
    written_us   bigint NOT NULL
);

-- The demo watches the ledger. A notification arrives only after its commit, and in the order of commits.
CREATE FUNCTION announce_entry() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_notify('ledger', to_json(NEW)::text);
    RETURN NULL;
END
$$;
CREATE TRIGGER announce_entry AFTER INSERT ON ledger FOR EACH ROW EXECUTE FUNCTION announce_entry();
