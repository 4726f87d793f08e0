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

/** The oldest version that a migration can install. Committed migrations name it. */
const FIRST_VERSION = 37;

/** The script that brings an outbox to a version. It leaves a newer one as it is. */
export function outboxSql(schema: string, options: MigrationOptions): string {
    return script(OUTBOX_SQL, new Schema("outbox", schema), options);
}

/** The script that brings an inbox to a version. The inbox requires `outbox_apply`. */
export function inboxSql(schema: string, options: MigrationOptions): string {
    return script(INBOX_SQL, new Schema("inbox", schema), options);
}

function script(template: string, schema: Schema, options: MigrationOptions): string {
    // Where no type checker runs, the options can be missing.
    const version = options?.version;
    if (!(Number.isInteger(version) && version >= FIRST_VERSION && version <= NEWEST_VERSION)) {
        throw new RangeError(
            `pass { version } with a number from ${FIRST_VERSION} to ${NEWEST_VERSION}, or upgrade ordered-outbox for a newer one`,
        );
    }
    return template
        .replace(/(?<=last_version CONSTANT integer := )\d+/, String(version))
        .replace("'OUTBOX_SCHEMA'", () => schema.literal);
}
