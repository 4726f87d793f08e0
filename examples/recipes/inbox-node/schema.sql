CREATE TABLE ledger (
    customer text   NOT NULL,
    cents    bigint NOT NULL,
    entry    bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY
);
