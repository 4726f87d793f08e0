import type { Session } from "./adapter.js";
import { OutdatedSchemaError } from "./errors.js";
import { NEWEST_VERSION } from "./version.generated.js";

/** The oldest version that this package works with. */
const REQUIRED_VERSION = 50;

/** It added `outbox_discarded_among`. */
const EVENT_TYPES_VERSION = 63;

// The version is a column's default, so every role can read it, also after a schema-only dump.
const VERSION = `SELECT coalesce(pg_get_expr(d.adbin, d.adrelid), '0') AS version,
       CASE WHEN EXISTS (SELECT FROM pg_trigger AS t JOIN pg_class AS o ON o.oid = t.tgrelid
                         WHERE t.tgname = 'outbox_inbox' AND o.relname = 'outbox' AND o.relnamespace = n.oid)
            THEN 'inbox' ELSE 'outbox' END AS kind
FROM pg_class AS c
JOIN pg_namespace AS n ON n.oid = c.relnamespace
JOIN pg_attribute AS a ON a.attrelid = c.oid AND a.attname = 'version'
LEFT JOIN pg_attrdef AS d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
WHERE n.nspname = $1::text AND c.relname = 'outbox_migrations'`;

/** The PostgreSQL schema of an outbox or inbox. */
export class Schema {
    readonly identifier: string;
    readonly literal: string;
    #knownVersion = 0;

    constructor(
        readonly kind: "outbox" | "inbox",
        readonly name: string = kind === "outbox" ? "public" : "inbox",
    ) {
        if (typeof name !== "string" || !name || name.includes("\0") || new TextEncoder().encode(name).length > 63) {
            throw new TypeError(`the schema of the ${kind} must be a name of 1 to 63 bytes`);
        }
        // Escapes keep quotes, placeholders and dollar quotes in a name away from every parser.
        const escaped = name.replace(/\W/gu, (c) => `\\+${c.codePointAt(0)?.toString(16).padStart(6, "0")}`);
        const prefix = escaped === name ? "" : "U&";
        this.identifier = `${prefix}"${escaped}"`;
        this.literal = `${prefix}'${escaped}'`;
    }

    /** Whether a check has succeeded. */
    get isChecked(): boolean {
        return this.#knownVersion >= REQUIRED_VERSION;
    }

    /** Throws unless the schema has the required version or a later one. Remembers only a success. */
    async check<Tx>(session: Session<Tx>): Promise<void> {
        if (this.isChecked) return;
        const [row] = await session.rows<[string, string]>(VERSION, this.name);
        const name = JSON.stringify(this.name);
        // A handler of stored-once messages uses the schema of an outbox.
        const kind = row?.[1] === "outbox" ? "outbox" : this.kind;
        const remedy = `add a migration that runs ${kind}Sql(${name}, { version: ${NEWEST_VERSION} }) from ordered-outbox/migrations`;
        if (!row) {
            const mayBeOutbox = this.kind === "inbox" && this.name !== "inbox";
            const alternative = mayBeOutbox ? "; if it is your outbox's schema, install only the outbox" : "";
            throw new OutdatedSchemaError(
                `schema ${name} has no ${this.kind}: correct the option schema, or ${remedy}${alternative}`,
            );
        }
        if (!(Number(row[0]) >= REQUIRED_VERSION)) {
            throw new OutdatedSchemaError(
                `schema ${name} has version ${row[0]}, but this package needs ${REQUIRED_VERSION}: run outbox migrate, or ${remedy}`,
            );
        }
        this.#knownVersion = Number(row[0]);
    }

    /** Throws if the inbox would discard an event type that has a handler. */
    async checkEventTypes<Tx>(session: Session<Tx>, handled: readonly string[]): Promise<void> {
        if (this.#knownVersion < EVENT_TYPES_VERSION) return;
        const [problem] = await session.row<[string]>(
            `SELECT ${this.identifier}.outbox_discarded_among(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb)))`,
            JSON.stringify(handled),
        );
        if (problem) throw new OutdatedSchemaError(problem);
    }
}
