// Package conformance_test runs the output of outbox-sql with real migration tools.
package conformance_test

import (
	"database/sql"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/golang-migrate/migrate/v4"
	migratepgx "github.com/golang-migrate/migrate/v4/database/pgx/v5"
	"github.com/golang-migrate/migrate/v4/source/iofs"
	"github.com/pressly/goose/v3"

	outbox "github.com/ordered-outbox/ordered-outbox/clients/go"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/hook"
	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/testdb"
	"github.com/ordered-outbox/ordered-outbox/clients/go/outboxsql"
)

var newest = strconv.Itoa(hook.NewestVersion)

func TestGooseInstallsAndRepeats(t *testing.T) {
	db := open(t)
	provider, err := goose.NewProvider(goose.DialectPostgres, db, fstest.MapFS{
		"00001_outbox.sql":  generate(t, "--goose", "--version", "37"),
		"00002_inbox.sql":   generate(t, "--goose", "--version", "50", "--inbox"),
		"00003_upgrade.sql": generate(t, "--goose", "--version", newest),
		"00004_again.sql":   generate(t, "--goose", "--version", "37"),
	})
	must(t, err)
	_, err = provider.Up(t.Context())
	must(t, err)
	requireInstalled(t, db, "", "")
	var outboxVersion, inboxVersion int
	query := "SELECT (SELECT max(version) FROM outbox_migrations), (SELECT max(version) FROM inbox.outbox_migrations)"
	must(t, db.QueryRow(query).Scan(&outboxVersion, &inboxVersion))
	if outboxVersion != hook.NewestVersion || inboxVersion != 50 {
		t.Errorf("the outbox has version %d, and the inbox %d", outboxVersion, inboxVersion)
	}
}

func TestGolangMigrateInstalls(t *testing.T) {
	db := open(t)
	source, err := iofs.New(fstest.MapFS{
		"1_outbox.up.sql": generate(t, "--version", newest, "--schema", "Our Messages"),
		"2_inbox.up.sql":  generate(t, "--version", newest, "--inbox", "--schema", "billing"),
	}, ".")
	must(t, err)
	target, err := migratepgx.WithInstance(db, &migratepgx.Config{})
	must(t, err)
	defer target.Close()
	migrator, err := migrate.NewWithInstance("iofs", source, "pgx5", target)
	must(t, err)
	must(t, migrator.Up())
	requireInstalled(t, db, "Our Messages", "billing")
}

func TestOmittedVersionIsRefused(t *testing.T) {
	output, err := exec.Command("go", "tool", "outbox-sql").CombinedOutput()
	if err == nil || !strings.Contains(string(output), "add --version "+newest) {
		t.Errorf("got %.500q, and the error %v", output, err)
	}
}

func open(t *testing.T) *sql.DB {
	url, drop := testdb.Create()
	t.Cleanup(drop)
	db, err := sql.Open("pgx", url)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func generate(t *testing.T, flags ...string) *fstest.MapFile {
	data, err := exec.Command("go", append([]string{"tool", "outbox-sql"}, flags...)...).Output()
	must(t, err)
	return &fstest.MapFile{Data: data}
}

func requireInstalled(t *testing.T, db *sql.DB, outboxSchema, inboxSchema string) {
	driver := outboxsql.New(db)
	must(t, outbox.NewOutbox(driver, outbox.OutboxConfig{Schema: outboxSchema}).Check(t.Context()))
	inbox, err := outbox.NewInbox(driver, outbox.InboxConfig{Schema: inboxSchema, Secrets: []string{"whsec_AAAA"}})
	must(t, err)
	must(t, inbox.Check(t.Context()))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%.500v", err) // golang-migrate quotes the whole script
	}
}
