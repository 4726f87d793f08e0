CREATE TABLE payments (
    order_id  text PRIMARY KEY,
    charge_id text NOT NULL,
    refund_id text
);
