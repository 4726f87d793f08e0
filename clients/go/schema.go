package outbox

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/ordered-outbox/ordered-outbox/clients/go/internal/driver"
)

const (
	defaultOutboxSchema = "public"
	defaultInboxSchema  = "inbox"
)

const (
	// requiredVersion is the oldest schema version that this package works with.
	requiredVersion = 50
	// eventTypesVersion added outbox_discarded_among.
	eventTypesVersion = 63
)

// The version is a column's default, which every role can read, also after a schema-only dump.
const versionSQL = `
SELECT coalesce(pg_get_expr(d.adbin, d.adrelid), '0')::integer::text,
       CASE WHEN EXISTS (SELECT FROM pg_trigger AS t JOIN pg_class AS o ON o.oid = t.tgrelid
                         WHERE t.tgname = 'outbox_inbox' AND o.relname = 'outbox' AND o.relnamespace = n.oid)
            THEN 'inbox' ELSE 'outbox' END
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = 'version'
LEFT JOIN pg_attrdef AS d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
WHERE n.nspname = $1::text AND c.relname = 'outbox_migrations'`

const discardedSQL = `
SELECT coalesce(%s.outbox_discarded_among(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb))), '')`

// schema is where an outbox or an inbox is installed.
type schema struct {
	name    string
	isInbox bool
	// version is the one that was last read.
	version atomic.Int64
	// hasOutbox is true once an outbox was found there. A handler of stored-once messages uses that schema.
	hasOutbox atomic.Bool
}

// qualify replaces the %s of a statement with the quoted name.
func (s *schema) qualify(sql string) string {
	return fmt.Sprintf(sql, `"`+strings.ReplaceAll(s.name, `"`, `""`)+`"`)
}

// check reads the version again until it suffices, so that a migration needs no restart.
func (s *schema) check(ctx context.Context, query driver.Query) error {
	if s.version.Load() >= requiredVersion {
		return nil
	}
	rows, err := query(ctx, versionSQL, s.name)
	if err != nil {
		return fmt.Errorf("outbox: read the version of schema %q: %w", s.name, err)
	}
	if len(rows) == 0 {
		remedy := s.remedy()
		if s.isInbox && s.name != defaultInboxSchema {
			remedy += "; if it is your outbox's schema, install only the outbox"
		}
		return fmt.Errorf("%w: nothing is installed in schema %q: correct the name, %s", ErrOutdatedSchema, s.name, remedy)
	}
	s.hasOutbox.Store(rows[0][1] == "outbox")
	version, err := strconv.ParseInt(rows[0][0], 10, 64)
	if err != nil || version < requiredVersion {
		return fmt.Errorf("%w: schema %q has version %s, and this package needs %d: %s",
			ErrOutdatedSchema, s.name, rows[0][0], requiredVersion, s.remedy())
	}
	s.version.Store(version)
	return nil
}

// checkAtStartup also reports a migration that only some features need.
func (s *schema) checkAtStartup(ctx context.Context, query driver.Query, log *slog.Logger) error {
	if err := s.check(ctx, query); err != nil {
		return err
	}
	if version := s.version.Load(); version < int64(newestVersion) {
		log.WarnContext(ctx, "outbox: this package has a newer migration: "+s.remedy(), "schema", s.name, "version", version)
	}
	return nil
}

// checkEventTypes fails if the inbox would discard an event type that has a function.
func (s *schema) checkEventTypes(ctx context.Context, query driver.Query, handled []string) error {
	if s.version.Load() < eventTypesVersion || len(handled) == 0 {
		return nil
	}
	list, err := json.Marshal(handled)
	if err != nil {
		return err
	}
	rows, err := query(ctx, s.qualify(discardedSQL), string(list))
	if err != nil {
		return fmt.Errorf("outbox: read the event types of schema %q: %w", s.name, err)
	}
	if problem := rows[0][0]; problem != "" {
		return fmt.Errorf("%w: %s", ErrOutdatedSchema, problem)
	}
	return nil
}

func (s *schema) remedy() string {
	flags := fmt.Sprintf("--schema %q", s.name)
	if s.isInbox && !s.hasOutbox.Load() {
		flags = "--inbox " + flags
	}
	return fmt.Sprintf("add a migration from `go tool outbox-sql --version %d %s`, or run `outbox migrate %[2]s`", newestVersion, flags)
}
