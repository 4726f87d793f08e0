// Command shop takes payments, and books them in a ledger.
package main

import (
	"cmp"
	"context"
	"errors"
	"log"
	"net/http"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxpgx"
)

func main() {
	pool, err := pgxpool.New(context.Background(), os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	box, inbox, err := setUp(outboxpgx.New(pool))
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(box.Check(context.Background()), inbox.Check(context.Background())); err != nil {
		log.Fatal(err) // names the missing migration
	}
	http.Handle("POST /events", inbox)
	http.HandleFunc("POST /orders/{order}/pay", func(w http.ResponseWriter, r *http.Request) {
		ctx := r.Context()
		err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return pay(ctx, box, tx, r.PathValue("order"), 1999) })
		if err != nil {
			log.Print(err)
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+cmp.Or(os.Getenv("PORT"), "8000"), nil))
}
