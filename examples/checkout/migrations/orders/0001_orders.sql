CREATE TABLE orders (
    id     text PRIMARY KEY,
    cents  bigint NOT NULL CHECK (cents > 0),
    status text NOT NULL DEFAULT 'placed' CHECK (status IN ('placed', 'paid', 'declined', 'cancelled', 'refunded')),
    pay_by timestamptz NOT NULL DEFAULT now() + interval '30 minutes'
);
