-- The high-water marks of a consumer, in its own database: one row an aggregate, whatever number of messages it had.
CREATE TABLE IF NOT EXISTS outbox_consumed (
    aggregate_id text   COLLATE "C" NOT NULL,
    last_id      bigint NOT NULL,

    CONSTRAINT outbox_consumed_pkey PRIMARY KEY (aggregate_id)
);

COMMENT ON TABLE outbox_consumed IS 'The highest outbox id applied of each aggregate (message group)';
