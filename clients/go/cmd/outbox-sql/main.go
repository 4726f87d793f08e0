// Command outbox-sql prints the migration that installs or upgrades an outbox or an inbox.
//
//	go tool outbox-sql --version 68 --goose > migrations/00002_outbox.sql
//	go tool outbox-sql --version 68 --inbox --schema billing > migrations/000003_inbox.up.sql
//
// Its --help shows the newest version.
package main

import (
	"flag"
	"fmt"
	"log"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
)

func main() {
	log.SetFlags(0)
	isInbox := flag.Bool("inbox", false, "print an inbox instead of an outbox")
	schema := flag.String("schema", "", `the schema (default "public", or "inbox" with --inbox)`)
	isGoose := flag.Bool("goose", false, "add the annotations that goose needs")
	version := flag.Int("version", 0, fmt.Sprintf("the schema version to install (required); the newest is %d", hook.NewestVersion))
	flag.Parse()
	if flag.NArg() > 0 {
		log.Fatalf("outbox-sql: unexpected argument %q: see --help", flag.Arg(0))
	}
	if *version == 0 {
		log.Fatalf("outbox-sql: the schema version is missing: for the newest, add --version %d", hook.NewestVersion)
	}

	script := outbox.OutboxSQLAt
	if *isInbox {
		script = outbox.InboxSQLAt
	}
	sql, err := script(*schema, *version)
	if err != nil {
		log.Fatal(err)
	}
	if *isGoose {
		sql = "-- +goose Up\n-- +goose StatementBegin\n" + sql + "-- +goose StatementEnd\n"
	}
	if _, err := fmt.Print(sql); err != nil {
		log.Fatal(err)
	}
}
