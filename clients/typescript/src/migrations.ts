/**
 * The SQL that installs or upgrades a schema, for any migration tool. Each script is one atomic
 * statement that is safe to repeat. Run it without parameters, in a migration of its own.
 *
 * @module ordered-outbox/migrations
 */
import { Schema } from "./schema.js";
import { INBOX_SQL, OUTBOX_SQL } from "./sql.generated.js";
import { NEWEST_VERSION } from "./version.generated.js";

/** What a migration installs. */
export interface MigrationOptions {
    /** The schema's version, from 37 to the newest of this package. Write it as a literal, so that it never changes. */
    readonly version: number;
}

/** What release 0.4.0 installed. Migrations that name no version mean it for good. */
const FIRST_VERSION = 37;

/** The script that brings an outbox to a version. It leaves a newer one as it is. */
export function outboxSql(schema: string, options: MigrationOptions): string;
/**
 * The default schema is `public`.
 *
 * @deprecated Pass `{ version }`. Without it, the script installs version 37 in every release.
 */
export function outboxSql(schema?: string): string;
export function outboxSql(schema?: string, ...rest: unknown[]): string {
    return script(OUTBOX_SQL, new Schema("outbox", schema), rest);
}

/** The script that brings an inbox to a version. The inbox requires `outbox_apply`. */
export function inboxSql(schema: string, options: MigrationOptions): string;
/**
 * The default schema is `inbox`.
 *
 * @deprecated Pass `{ version }`. Without it, the script installs version 37 in every release.
 */
export function inboxSql(schema?: string): string;
export function inboxSql(schema?: string, ...rest: unknown[]): string {
    return script(INBOX_SQL, new Schema("inbox", schema), rest);
}

function script(template: string, schema: Schema, rest: unknown[]): string {
    // `schemas.map(inboxSql)` passes two more arguments, which are no options.
    const version = rest.length === 1 ? Object(rest[0]).version : FIRST_VERSION;
    if (!(Number.isInteger(version) && version >= FIRST_VERSION && version <= NEWEST_VERSION)) {
        throw new RangeError(
            `pass { version } with a number from ${FIRST_VERSION} to ${NEWEST_VERSION}, or upgrade ordered-outbox for a newer one`,
        );
    }
    return template
        .replace(/(?<=last_version CONSTANT integer := )\d+/, String(version))
        .replace("'OUTBOX_SCHEMA'", () => schema.literal);
}
