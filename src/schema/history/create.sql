-- The table that sqlx would create.
IF to_regclass('outbox_migrations') IS NULL THEN
    CREATE TABLE outbox_migrations (
        version        bigint      PRIMARY KEY,
        description    text        NOT NULL,
        installed_on   timestamptz NOT NULL DEFAULT now(),
        success        boolean     NOT NULL,
        checksum       bytea       NOT NULL,
        execution_time bigint      NOT NULL
    );
END IF;
