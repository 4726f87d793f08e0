package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"log"
	"net/http"

	"go.opentelemetry.io/otel/propagation"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
)

type production struct {
	Order, Mode, Traceparent string

	Events []struct {
		AggregateID   string `json:"aggregate_id"`
		Cents         int64  `json:"cents,string"`
		Text, Hex     *string
		Kind, Meaning string
	}
}

func (s service[Tx]) serveProduce(w http.ResponseWriter, r *http.Request) {
	var request production
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx := propagation.TraceContext{}.Extract(r.Context(), propagation.MapCarrier{"traceparent": request.Traceparent})
	response := map[string]any{}
	ids, err := s.produce(ctx, request)
	if err != nil {
		response["text"] = err.Error()
	}
	switch {
	case err == nil:
		response["ids"] = ids
	case errors.Is(err, outbox.ErrNoTransaction):
		response["error"] = "no_transaction"
	case errors.Is(err, outbox.ErrInvalidMessage):
		response["error"] = "invalid_message"
	case errors.Is(err, outbox.ErrLockTimeout):
		response["error"] = "lock_timeout"
	default:
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	if err := json.NewEncoder(w).Encode(response); err != nil {
		log.Print(err)
	}
}

func (s service[Tx]) produce(ctx context.Context, request production) (ids []string, err error) {
	var messages []outbox.Message
	for _, event := range request.Events {
		switch {
		case event.Kind != "":
			message, err := s.vectors[event.Kind](event.AggregateID, event.Meaning)
			if err != nil {
				return nil, err
			}
			messages = append(messages, message)
		case event.Text != nil:
			messages = append(messages, noted.Message(event.AggregateID, *event.Text))
		case event.Hex != nil:
			data, err := hex.DecodeString(*event.Hex)
			if err != nil {
				return nil, err
			}
			messages = append(messages, scanned.Message(event.AggregateID, data))
		default:
			messages = append(messages, booked.Message(event.AggregateID, booking{Cents: event.Cents}))
		}
	}
	if request.Mode == "allowed" {
		return s.box.EnqueueWithoutTransaction(ctx, messages...)
	}
	tx, err := s.begin(ctx)
	if err != nil {
		return nil, err
	}
	if request.Mode == "outside" {
		// A pool does not compile here, so the nearest mistake is a finished transaction.
		if err := s.end(ctx, tx, true); err != nil {
			return nil, err
		}
		return s.box.Enqueue(ctx, tx, messages...)
	}
	defer func() {
		failure := s.end(ctx, tx, err == nil && request.Mode != "rollback")
		if request.Mode != "ignoring" {
			err = errors.Join(err, failure)
		}
	}()
	if err := s.exec(ctx, tx, "SET LOCAL lock_timeout = '1s'"); err != nil {
		return nil, err
	}
	if err := s.exec(ctx, tx, "INSERT INTO orders (id) VALUES ($1)", request.Order); err != nil {
		return nil, err
	}
	switch request.Mode {
	case "ignoring":
		_, _ = s.box.Enqueue(ctx, tx, messages...)
		return []string{}, nil
	case "separately": // in turn, since a transaction is not for concurrent use
		for _, message := range messages {
			id, err := s.box.Enqueue(ctx, tx, message)
			if err != nil {
				return nil, err
			}
			ids = append(ids, id...)
		}
		return ids, nil
	default:
		return s.box.Enqueue(ctx, tx, messages...)
	}
}
