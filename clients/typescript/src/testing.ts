/**
 * Helpers for any test runner. They need a migrated database and the role that owns its tables, but
 * no running dispatcher.
 *
 * @module ordered-outbox/testing
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { type Adapter, Session } from "./adapter.js";
import { NoTransactionError, OutboxError } from "./errors.js";
import type { Message } from "./event.js";
import type { Inbox } from "./inbox.js";
import type { Outbox } from "./outbox.js";
import { toRow } from "./row.js";

const TEST_TIMEOUT_MS = 10 * 60 * 1000;

/** Runs a test in a transaction, and rolls that back. */
export async function withRollback<Tx>(adapter: Adapter<Tx>, test: (tx: Tx) => PromiseLike<unknown>): Promise<void> {
    const rollback = new Error("rollback");
    try {
        await adapter.transaction(async (tx) => {
            await test(tx);
            throw rollback;
        }, TEST_TIMEOUT_MS);
    } catch (error) {
        if (error !== rollback) throw error;
    }
}

type Observer = (id: string, message: Message) => void;
const currentObserver = new AsyncLocalStorage<Observer>();

/**
 * The messages that `action` enqueued through this `outbox` and did not roll back, in order. Pass
 * `tx` if they are in the test's open transaction.
 *
 * ```ts
 * assert.deepEqual(await enqueuedBy(outbox, () => pay(42)), [OrderPaid.message("order-42", { cents: 1999 })]);
 * ```
 */
export async function enqueuedBy<Tx>(outbox: Outbox<Tx>, action: () => unknown, tx?: NoInfer<Tx>): Promise<Message[]> {
    const seen = new Map<string, Message>();
    const observer: Observer = (id, message) => {
        // Skip a concurrent test's messages. A request through a socket has no owner, and counts.
        const owner = currentObserver.getStore();
        if (!owner || owner === observer || !outbox.observers.has(owner)) seen.set(id, message);
    };
    outbox.observers.add(observer);
    try {
        await currentObserver.run(observer, async () => await action());
    } finally {
        outbox.observers.delete(observer);
    }
    const kept = await new Session(outbox.adapter, tx).rows<[string]>(
        `SELECT id::text FROM ${outbox.schema.identifier}.outbox WHERE id = ANY ($1::text::bigint[])`,
        `{${[...seen.keys()].join()}}`,
    );
    const ids = new Set(kept.flat());
    return [...seen].filter(([id]) => ids.has(id)).map(([, message]) => message);
}

/**
 * Delivers a message to its handler twice, as a signed request, and throws what the handler throws.
 * With `tx`, each delivery is a savepoint in that transaction. Without it, the handler commits.
 */
export async function deliver<Tx>(inbox: Inbox<Tx>, message: Message, tx?: NoInfer<Tx>): Promise<void> {
    const row = toRow(message, tx);
    const session = new Session(inbox.adapter, tx);
    if (tx !== undefined && !(await isInTransaction(session))) {
        throw new NoTransactionError("deliver got no open transaction: use withRollback, or omit tx to commit");
    }
    await inbox.schema.check(session);
    // Signed here, so that the secret stays out of PostgreSQL's log and the driver's errors.
    const [text, id] = await session.row<[string, string]>(
        `SELECT body, headers ->> 'webhook-id' AS id FROM ${inbox.schema.identifier}.outbox_test_request(
    $1::text, $2::text, $3::text, $4::text::jsonb, $5::text::jsonb)`,
        row.aggregate_type,
        row.aggregate_id,
        row.event_type,
        row.payload,
        row.headers,
    );
    const body = new TextEncoder().encode(text);
    for (let copy = 0; copy < 2; copy++) {
        const savepoints = tx === undefined ? undefined : new Savepoints(inbox.adapter, tx);
        const outcome = await inbox.process(body, inbox.secrets.sign(id, body), savepoints?.adapter ?? inbox.adapter);
        await savepoints?.settled;
        if (outcome.reply.status !== 204) throw outcome.error ?? new OutboxError(outcome.reply.body);
    }
}

async function isInTransaction<Tx>(session: Session<Tx>): Promise<boolean> {
    const first = await session.transactionId();
    return first === (await session.transactionId());
}

/** Turns an adapter's transactions into savepoints of the test's. */
class Savepoints<Tx> {
    readonly adapter: Adapter<Tx>;
    /** After a timeout, the rollback ends later than the request. */
    settled: Promise<unknown> | undefined;

    constructor(adapter: Adapter<Tx>, tx: Tx) {
        this.adapter = {
            query: adapter.query.bind(adapter),
            guard: adapter.guard.bind(adapter),
            transaction: (body) => {
                const running = keepingTimeouts(new Session(adapter, tx), () => savepoint(adapter, tx, body));
                this.settled = Promise.allSettled([running]);
                return running;
            },
        };
    }
}

async function savepoint<Tx, T>(adapter: Adapter<Tx>, tx: Tx, body: (tx: Tx) => Promise<T>): Promise<T> {
    if (adapter.savepoint) return adapter.savepoint(tx, body);
    await adapter.query(tx, "SAVEPOINT outbox_deliver", []);
    try {
        return await body(tx);
    } catch (error) {
        await adapter.query(tx, "ROLLBACK TO outbox_deliver", []);
        throw error;
    } finally {
        await adapter.query(tx, "RELEASE outbox_deliver", []);
    }
}

/** A rollback restores the settings, but a released savepoint leaves them to the test's transaction. */
async function keepingTimeouts<Tx, T>(session: Session<Tx>, body: () => Promise<T>): Promise<T> {
    const before = await session.row(
        "SELECT current_setting('statement_timeout') AS busy, current_setting('idle_in_transaction_session_timeout') AS idle",
    );
    const result = await body();
    await session.row(
        `SELECT set_config('statement_timeout', $1::text, true) AS busy,
       set_config('idle_in_transaction_session_timeout', $2::text, true) AS idle`,
        ...before,
    );
    return result;
}
