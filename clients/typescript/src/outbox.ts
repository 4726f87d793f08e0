import { type Adapter, Session } from "./adapter.js";
import { rethrow } from "./database-error.js";
import { NoTransactionError } from "./errors.js";
import type { Message } from "./event.js";
import { inCallOrder } from "./pending.js";
import { type Row, toRow, validate } from "./row.js";
import { Schema } from "./schema.js";

/** The options of an {@link Outbox}. */
export interface OutboxOptions {
    /** The default is `public`. */
    readonly schema?: string;
}

const NO_TRANSACTION =
    "enqueue needs an open transaction: pass the one of your change, and await the call before it ends. " +
    "For a message that belongs to no change, use enqueueWithoutTransaction";

/** Writes messages in the caller's transaction. */
export class Outbox<Tx> {
    /** @internal */
    readonly adapter: Adapter<Tx>;
    /** @internal */
    readonly schema: Schema;
    /** @internal For `enqueuedBy`. */
    readonly observers = new Set<(id: string, message: Message, transactionId: string) => void>();

    constructor(adapter: Adapter<Tx>, options: OutboxOptions = {}) {
        this.adapter = adapter;
        this.schema = new Schema("outbox", options.schema);
    }

    /**
     * Enqueues a message, and returns its id. Its aggregate stays locked until `tx` ends. Calls on
     * one `tx` are written in the order in which they were made, even if you await them together.
     *
     * @throws {@link NoTransactionError}, {@link InvalidMessageError}, {@link LockTimeoutError} or
     * {@link OutdatedSchemaError}. Other errors, such as a deadlock, are the driver's own.
     */
    enqueue(tx: Tx, message: Message): Promise<string>;
    /** Enqueues messages in one statement, and returns their ids in the same order. */
    enqueue(tx: Tx, messages: readonly Message[]): Promise<string[]>;
    async enqueue(tx: Tx, messages: Message | readonly Message[], ...extra: unknown[]): Promise<unknown> {
        if (!tx) throw new NoTransactionError(NO_TRANSACTION);
        refuseExtra(extra);
        return inCallOrder(tx, (earlier) => this.#write(tx, messages, earlier));
    }

    /** Enqueues a message that belongs to no change, and commits it at once. */
    enqueueWithoutTransaction(message: Message): Promise<string>;
    /** Enqueues messages that belong to no change, and commits them together. */
    enqueueWithoutTransaction(messages: readonly Message[]): Promise<string[]>;
    async enqueueWithoutTransaction(messages: Message | readonly Message[], ...extra: unknown[]): Promise<unknown> {
        refuseExtra(extra);
        return this.#write(undefined, messages);
    }

    /**
     * Call it at startup, to find a missing migration before the first message does.
     *
     * @throws {@link OutdatedSchemaError}, which names the migration to add.
     */
    async checkSchema(): Promise<void> {
        await this.schema.check(new Session(this.adapter, undefined));
    }

    async #write(
        tx: Tx | undefined,
        oneOrMany: Message | readonly Message[],
        earlier?: Promise<unknown>,
    ): Promise<unknown> {
        const messages = [oneOrMany].flat();
        const rows = messages.map((message) => toRow(message, tx));
        if (rows.length === 0) return [];
        const session = new Session(this.adapter, tx);
        // Few drivers know whether a transaction is open. So ask PostgreSQL for its id, and write
        // only under the same id. That fails on a pool, in autocommit mode and after the commit.
        // Both start at once: later, the connection may be another request's, and the payload changed.
        const reading = tx === undefined ? "" : session.transactionId();
        const validating = Promise.all(messages.map((message, place) => validate(message, rows[place] as Row)));
        await Promise.allSettled([reading, validating]);
        const transactionId = await reading;
        await validating;
        await earlier;
        await this.schema.check(session);

        const written = await session.rows<[string, string]>(...this.#statement(transactionId, rows)).catch(rethrow);
        if (written.length === 0) throw new NoTransactionError(NO_TRANSACTION);
        const ids = written.sort(([a], [b]) => Number(a) - Number(b)).map(([, id]) => id);
        for (const observe of this.observers) {
            for (const [place, id] of ids.entries()) observe(id, messages[place] as Message, transactionId);
        }
        return Array.isArray(oneOrMany) ? ids : ids[0];
    }

    #statement(transactionId: string, rows: Row[]): [text: string, ...parameters: string[]] {
        const columns = Object.keys(rows[0] as Row);
        const select = `SELECT m.place::text AS place, ${this.schema.identifier}.outbox_enqueue_text(
    m.aggregate_type, m.aggregate_id, m.event_type, m.payload, m.headers,
    coalesce(nullif(m.available_at, '')::timestamptz, now() + m.delay_ms::float8 * interval '1 ms'),
    m.ordered::boolean)::text AS id`;
        const where = "WHERE $1::text IN ('', pg_current_xact_id()::text)";
        if (rows.length === 1) {
            const values = columns.map((column, index) => `$${index + 2}::text AS ${column}`).join();
            return [
                `${select} FROM (SELECT 1 AS place, ${values}) AS m ${where}`,
                transactionId,
                ...Object.values(rows[0] as Row),
            ];
        }
        // The sort locks aggregates in one order, so that two batches cannot deadlock.
        const text = `${select}
FROM ROWS FROM (json_to_recordset($2::text::json) AS (${columns.map((column) => `${column} text`).join()}))
     WITH ORDINALITY AS m (${columns.join()}, place)
${where} ORDER BY m.aggregate_id COLLATE "C", m.place`;
        return [text, transactionId, JSON.stringify(rows)];
    }
}

/** Where no type checker runs, a second message or a delay would be dropped silently. */
function refuseExtra(extra: unknown[]): void {
    if (extra.length === 0) return;
    throw new TypeError(
        "too many arguments: pass several messages as one array, and options to YourEvent.message(aggregateId, payload, options)",
    );
}
