-- The charges about which the provider has not decided yet.
CREATE TABLE pending_charges (
    order_id  text PRIMARY KEY,
    charge_id text NOT NULL
);
