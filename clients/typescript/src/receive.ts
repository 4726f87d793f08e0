import { type Adapter, Session } from "./adapter.js";
import { isReadOnly, rethrow } from "./database-error.js";
import { InvalidMessageError } from "./errors.js";
import type { Schema } from "./schema.js";

/** An event that comes from no outbox, but for example from a payment provider's webhook. */
export interface ExternalEvent {
    /** Your name for the provider: up to 100 letters, digits, `_`, `.` and `-`. */
    readonly source: string;
    /** The provider's id of this event. A repeat has the same source and id. */
    readonly id: string;
    /** Selects the handler, together with `type`. */
    readonly aggregateType: string;
    /** The order key. Its events are applied in the order of their arrival. */
    readonly aggregateId: string;
    /** The event type. */
    readonly type: string;
    /** Text of up to 1 MiB, or its UTF-8 bytes. */
    readonly body: string | Uint8Array;
}

const ARGUMENTS = ["source", "id", "aggregateType", "aggregateId", "type", "body"] as const;

// PostgreSQL then releases the aggregate's lock even if this process is stuck.
const LIMITS = `SELECT set_config('statement_timeout', $1::text, true) AS busy,
       set_config('idle_in_transaction_session_timeout', $1::text, true) AS idle`;

/** A skipped event is stored, but reaches no handler. */
export async function storeExternal<Tx>(
    adapter: Adapter<Tx>,
    schema: Schema,
    timeoutMs: number,
    event: ExternalEvent,
    isSkipped: boolean,
): Promise<boolean> {
    const values = ARGUMENTS.map((member) => toText(member, event[member]));
    const name = isSkipped ? "outbox_receive_unhandled_event" : "outbox_receive_event";
    const statement = `SELECT ${schema.identifier}.${name}(
        $1::text, $2::text, $3::text, $4::text, $5::text, $6::text)::text AS stored`;
    let refusal: unknown;
    const store = async (tx: Tx) => {
        const session = new Session(adapter, tx);
        await session.rows("SET TRANSACTION ISOLATION LEVEL READ COMMITTED");
        await session.rows(LIMITS, String(timeoutMs));
        await schema.check(session);
        try {
            const [stored] = await session.row<[string]>(statement, ...values);
            return stored === "true";
        } catch (error) {
            if (isReadOnly(error)) {
                refusal = error;
                await session.disconnect(timeoutMs);
            }
            throw error;
        }
    };
    // The rollback fails without a connection, and its error would hide the refusal.
    return await adapter.transaction(store, timeoutMs).catch((error) => rethrow(refusal ?? error));
}

/** A driver would convert other values silently, and two different ids could become one. */
function toText(name: string, value: string | Uint8Array): string {
    if (name === "body" && ArrayBuffer.isView(value)) {
        try {
            return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(value);
        } catch {
            throw new InvalidMessageError("body is not UTF-8: decode it, and pass a string");
        }
    }
    if (typeof value !== "string") throw new InvalidMessageError(`${name} has the type ${typeof value}: pass a string`);
    if (/\p{Surrogate}/u.test(value)) {
        throw new InvalidMessageError(`${name} has half of a surrogate pair: cut strings only between code points`);
    }
    // pg.native would cut the text there.
    if (value.includes("\0"))
        throw new InvalidMessageError(`${name} has a NUL, which PostgreSQL cannot store: remove it`);
    return value;
}
