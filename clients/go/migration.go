package outbox

import (
	"cmp"
	_ "embed"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

var (
	//go:embed sql/outbox.sql
	outboxScript string
	//go:embed sql/inbox.sql
	inboxScript string
)

const (
	// oldestVersion is the oldest that a migration can install. Committed migrations name it.
	oldestVersion = 37
	versionPrefix = "last_version CONSTANT integer := "
)

// newestVersion is the one that the scripts install unless it is lowered.
var newestVersion = func() int {
	_, rest, _ := strings.Cut(outboxScript, versionPrefix)
	digits, _, _ := strings.Cut(rest, ";")
	version, _ := strconv.Atoi(digits) // if this were 0, every version would be rejected
	return version
}()

// OutboxSQLAt returns one statement that installs an outbox or upgrades it to a schema version, and
// is safe to repeat. Run it unchanged and without arguments, as a migration of its own. An empty
// schema means "public".
//
// Write the version as a number, so that the migration means the same with every later release of
// this package. `go tool outbox-sql --help` shows the newest.
func OutboxSQLAt(schema string, version int) (string, error) {
	return script(outboxScript, cmp.Or(schema, defaultOutboxSchema), version)
}

// InboxSQLAt is [OutboxSQLAt] for an inbox. An empty schema means "inbox".
func InboxSQLAt(schema string, version int) (string, error) {
	return script(inboxScript, cmp.Or(schema, defaultInboxSchema), version)
}

func script(template, schema string, version int) (string, error) {
	if version < oldestVersion || version > newestVersion {
		return "", fmt.Errorf("outbox: this package has no migration to version %d: use %d to %d, or upgrade the package",
			version, oldestVersion, newestVersion)
	}
	template = strings.Replace(template, versionPrefix+strconv.Itoa(newestVersion), versionPrefix+strconv.Itoa(version), 1)
	// PostgreSQL would truncate a longer name.
	if len(schema) > 63 || !utf8.ValidString(schema) || strings.ContainsRune(schema, 0) {
		return "", fmt.Errorf("outbox: %q is no schema name: use at most 63 bytes of UTF-8, without NUL", schema)
	}
	// Escaped, so that the name can end neither its literal nor the dollar quotes around the script.
	var literal strings.Builder
	for _, r := range schema {
		if r == '_' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
			literal.WriteRune(r)
		} else {
			fmt.Fprintf(&literal, `\U%08X`, r)
		}
	}
	return strings.Replace(template, "'OUTBOX_SCHEMA'", "E'"+literal.String()+"'", 1), nil
}
