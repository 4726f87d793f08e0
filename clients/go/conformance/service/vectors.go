package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"cloud.google.com/go/civil"
	"github.com/shopspring/decimal"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
)

type Status string

func (s *Status) UnmarshalText(text []byte) error {
	if *s = Status(text); !slices.Contains([]Status{"OPEN", "PAID"}, *s) {
		return errors.New("unknown status")
	}
	return nil
}

type Kind string

func (k *Kind) UnmarshalText(text []byte) error {
	if *k = Kind(text); *k != "charge" && *k != "refund" {
		return errors.New("unknown kind")
	}
	return nil
}

type Movement struct {
	Kind   Kind   `json:"kind"`
	Cents  int64  `json:"cents"`
	Reason string `json:"reason,omitempty"` // only of a refund
}

type lossy struct{ cents int64 }

type vector[T any] struct {
	Value T `json:"value"`
}

// messageOf builds the message that has a meaning.
type messageOf func(aggregateID, meaning string) (outbox.Message, error)

func addVector[T, Tx any](s service[Tx], inbox *outbox.Inbox[Tx], kind string, parse func(string) (T, error), format func(T) string) {
	definition := outbox.Define[vector[T]]("order", "Vector."+kind)
	outbox.Handle(inbox, definition, func(ctx context.Context, event outbox.Event[vector[T]], tx Tx) error {
		return s.exec(ctx, tx, bookSQL, event.AggregateID, event.ID, format(event.Payload.Value))
	})
	s.vectors[kind] = func(aggregateID, meaning string) (outbox.Message, error) {
		value, err := parse(meaning)
		return definition.Message(aggregateID, vector[T]{value}), err
	}
}

func (s service[Tx]) addVectors(inbox *outbox.Inbox[Tx]) {
	addVector(s, inbox, "money", decimal.NewFromString, decimal.Decimal.String)
	addVector(s, inbox, "instant", parseInstant, formatInstant)
	addVector(s, inbox, "local", civil.ParseDateTime, civil.DateTime.String)
	addVector(s, inbox, "integer", parseInteger, formatInteger)
	addVector(s, inbox, "optional", parseOptional, formatOptional)
	addVector(s, inbox, "patch", parsePatch, formatPatch)
	addVector(s, inbox, "enum", func(name string) (Status, error) { return Status(name), nil }, func(s Status) string { return string(s) })
	addVector(s, inbox, "union", parseMovement, formatMovement)
	addVector(s, inbox, "untyped", parseUntyped, formatUntyped)
	addVector(s, inbox, "lossy", parseLossy, func(l lossy) string { return formatInteger(l.cents) })
}

func parseInteger(digits string) (int64, error) { return strconv.ParseInt(digits, 10, 64) }

func formatInteger(value int64) string { return strconv.FormatInt(value, 10) }

func parseInstant(meaning string) (time.Time, error) {
	milliseconds, err := parseInteger(meaning)
	return time.UnixMilli(milliseconds).UTC(), err
}

func formatInstant(instant time.Time) string { return formatInteger(instant.UnixMilli()) }

func parseOptional(meaning string) (*time.Time, error) {
	if meaning == "none" {
		return nil, nil
	}
	instant, err := parseInstant(meaning)
	return &instant, err
}

func formatOptional(instant *time.Time) string {
	if instant == nil {
		return "none"
	}
	return formatInstant(*instant)
}

func parsePatch(meaning string) (map[string]*string, error) {
	switch meaning {
	case "absent":
		return nil, nil
	case "null":
		return map[string]*string{"note": nil}, nil
	default:
		return map[string]*string{"note": &meaning}, nil
	}
}

func formatPatch(patch map[string]*string) string {
	switch note, isPresent := patch["note"]; {
	case !isPresent:
		return "absent"
	case note == nil:
		return "null"
	default:
		return *note
	}
}

func parseMovement(meaning string) (Movement, error) {
	kind, rest, _ := strings.Cut(meaning, " ")
	digits, reason, _ := strings.Cut(rest, " ")
	cents, err := parseInteger(digits)
	return Movement{Kind(kind), cents, reason}, err
}

func formatMovement(m Movement) string {
	return strings.TrimSpace(fmt.Sprintf("%s %d %s", m.Kind, m.Cents, m.Reason))
}

func parseUntyped(meaning string) (members map[string]any, err error) {
	err = json.Unmarshal([]byte(meaning), &members)
	return members, err
}

func formatUntyped(members map[string]any) string {
	data, err := json.Marshal(members)
	if err != nil {
		return err.Error()
	}
	return string(data)
}

func parseLossy(digits string) (lossy, error) {
	cents, err := parseInteger(digits)
	return lossy{cents}, err
}
