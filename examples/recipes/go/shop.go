package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/jackc/pgx/v4"
)

type order struct {
	ID    int `json:"id"`
	Cents int `json:"cents"`
}

// placeOrder writes the order and its message. Commit soon: until then, other orders of this customer wait.
func placeOrder(ctx context.Context, tx pgx.Tx, customer string, cents int) (order, error) {
	placed := order{Cents: cents}
	insert := "INSERT INTO orders (customer, cents) VALUES ($1, $2) RETURNING id"
	if err := tx.QueryRow(ctx, insert, customer, cents).Scan(&placed.ID); err != nil {
		return placed, err
	}
	_, err := tx.Exec(ctx, "SELECT messages.outbox_enqueue('customer', $1, 'OrderPlaced', $2)", customer, placed)
	return placed, err
}

// message is what ReceiveMessage returns.
type message struct {
	Attributes        struct{ MessageGroupId, MessageDeduplicationId string }
	MessageAttributes map[string]struct{ StringValue string }
	Body              string
}

// applyOrder takes a message as JSON. Whatever the result, commit and delete it from the queue.
func applyOrder(ctx context.Context, tx pgx.Tx, text string) (result string, err error) {
	var received message
	if err := json.Unmarshal([]byte(text), &received); err != nil {
		return "", err
	}
	customer := received.Attributes.MessageGroupId
	id, err := strconv.ParseInt(received.MessageAttributes["outbox-id"].StringValue, 10, 64)
	if err != nil {
		return "", err
	}
	err = tx.QueryRow(ctx, "SELECT messages.outbox_deduplicate('billing', $1, $2, $3, $4, $5)",
		received.Attributes.MessageDeduplicationId, received.MessageAttributes["aggregate-type"].StringValue,
		customer, id, text).Scan(&result)
	if err != nil || result != "new" {
		return result, err
	}
	var placed order
	if err := json.Unmarshal([]byte(received.Body), &placed); err != nil {
		return "", err
	}
	add := "INSERT INTO spent VALUES ($1, $2) ON CONFLICT (customer) DO UPDATE SET cents = spent.cents + excluded.cents"
	_, err = tx.Exec(ctx, add, customer, placed.Cents)
	return result, err
}

// consume applies one message in a transaction of its own.
func consume(ctx context.Context, connection *pgx.Conn, text string) error {
	var result string
	err := connection.BeginFunc(ctx, func(tx pgx.Tx) (err error) {
		result, err = applyOrder(ctx, tx, text)
		return err
	})
	if err == nil {
		fmt.Println(result)
	}
	return err
}

// `place` places three orders; `consume` applies messages from standard input, one in each line.
func run(ctx context.Context, command string) error {
	connection, err := pgx.Connect(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer connection.Close(ctx)
	if command == "place" {
		for _, cents := range []int{100, 200, 300} {
			err := connection.BeginFunc(ctx, func(tx pgx.Tx) error {
				_, err := placeOrder(ctx, tx, "customer-7", cents)
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
	// Late messages that an operator has admitted. Apply them before each receive.
	var admitted []string
	query := "SELECT ARRAY(SELECT message FROM messages.outbox_admitted('billing'))"
	if err := connection.QueryRow(ctx, query).Scan(&admitted); err != nil {
		return err
	}
	for _, text := range admitted {
		if err := consume(ctx, connection, text); err != nil {
			return err
		}
	}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 2<<20) // a message has up to 1 MiB
	for lines.Scan() {
		if err := consume(ctx, connection, lines.Text()); err != nil {
			return err
		}
	}
	return lines.Err()
}

func main() {
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}
