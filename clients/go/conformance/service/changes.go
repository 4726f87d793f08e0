package main

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/shopspring/decimal"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
)

type priceInCents struct {
	Cents int64 `json:"cents"`
}

type price struct {
	Amount   decimal.Decimal `json:"amount"`
	Currency string          `json:"currency,omitempty"`
}

type carrier string

func (c *carrier) UnmarshalText(text []byte) error {
	if *c = carrier(text); *c == "POST" || *c == "DRONE" && os.Getenv("RELEASE") == "next" {
		return nil
	}
	return errors.New("unknown carrier")
}

type shipment struct {
	Carrier carrier `json:"carrier"`
}

var (
	priced   = outbox.Define[priceInCents]("order", "Priced")
	pricedV2 = outbox.Define[price]("order", "Priced.v2")
	shipped  = outbox.Define[shipment]("order", "Shipped")
)

// addChanges handles the events that change between releases.
func (s service[Tx]) addChanges(inbox *outbox.Inbox[Tx]) {
	bookPrice := func(ctx context.Context, tx Tx, aggregateID, eventID string, p price) error {
		return s.exec(ctx, tx, bookSQL, aggregateID, eventID, p.Amount.String()+" "+cmp.Or(p.Currency, "EUR"))
	}
	outbox.Handle(inbox, priced, func(ctx context.Context, event outbox.Event[priceInCents], tx Tx) error {
		return bookPrice(ctx, tx, event.AggregateID, event.ID, price{Amount: decimal.New(event.Payload.Cents, -2)})
	})
	outbox.Handle(inbox, pricedV2, func(ctx context.Context, event outbox.Event[price], tx Tx) error {
		return bookPrice(ctx, tx, event.AggregateID, event.ID, event.Payload)
	})
	outbox.Handle(inbox, shipped, func(ctx context.Context, event outbox.Event[shipment], tx Tx) error {
		return s.exec(ctx, tx, bookSQL, event.AggregateID, event.ID, string(event.Payload.Carrier))
	})
}
