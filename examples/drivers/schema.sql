CREATE TABLE orders (
    id text PRIMARY KEY,
    -- Deferred, so that a test can fail a transaction at its commit, after the message is written.
    receipt text NOT NULL UNIQUE DEFERRABLE INITIALLY DEFERRED,
    cents bigint NOT NULL
);
