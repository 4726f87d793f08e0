CREATE TABLE payment (
    id                 text PRIMARY KEY,
    is_paid            boolean NOT NULL DEFAULT false,
    refunded_cents     bigint NOT NULL DEFAULT 0,
    charged_back_cents bigint NOT NULL DEFAULT 0
);
