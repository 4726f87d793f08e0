/**
 * Helpers for any test runner. They need a migrated database and the role that owns its tables, but
 * no running dispatcher.
 *
 * @module ordered-outbox/testing
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { type Adapter, Session } from "./adapter.js";
import { shared } from "./copies.js";
import { NoTransactionError, OutboxError } from "./errors.js";
import type { Message } from "./event.js";
import type { Inbox } from "./inbox.js";
import type { Outbox } from "./outbox.js";
import { assertExact, toRow } from "./row.js";
import { checkRollback } from "./testing/rollback-check.js";
import { rollingBack, Savepoints } from "./testing/savepoints.js";

const TEST_TIMEOUT_MS = 10 * 60 * 1000;

/** Runs a test in a transaction, and rolls that back. */
export async function withRollback<Tx>(adapter: Adapter<Tx>, test: (tx: Tx) => PromiseLike<unknown>): Promise<void> {
    await rollingBack(adapter).transaction(async (tx) => void (await test(tx)), TEST_TIMEOUT_MS);
}

type Observer = (id: string, message: Message, transactionId: string) => void;
const currentObserver = shared("currentObserver", () => new AsyncLocalStorage<Observer>());

/**
 * The messages that `action` enqueued through this `outbox` and committed, in order. Pass
 * `tx` to count those in the test's open transaction too.
 *
 * ```ts
 * assert.deepEqual(await enqueuedBy(outbox, () => pay(42)), [OrderPaid.message("order-42", { cents: 1999 })]);
 * ```
 */
export async function enqueuedBy<Tx>(outbox: Outbox<Tx>, action: () => unknown, tx?: NoInfer<Tx>): Promise<Message[]> {
    const seen = new Map<string, { message: Message; transactionId: string }>();
    const observer: Observer = (id, message, transactionId) => {
        // Skip a concurrent test's messages. A request through a socket has no owner, and counts.
        const owner = currentObserver.getStore();
        if (!owner || owner === observer || !outbox.observers.has(owner)) seen.set(id, { message, transactionId });
    };
    outbox.observers.add(observer);
    try {
        await currentObserver.run(observer, async () => await action());
    } finally {
        outbox.observers.delete(observer);
    }
    // The pool may hand out a connection on which `action` has left its transaction open.
    const kept = await new Session(outbox.adapter, tx).rows<[string]>(
        `SELECT o.id::text FROM unnest($1::text::bigint[], string_to_array($2::text, ',')) AS m (id, xact)
JOIN ${outbox.schema.identifier}.outbox AS o ON o.id = m.id
WHERE $3::text = 'true' OR pg_xact_status(nullif(m.xact, '')::xid8) IS DISTINCT FROM 'in progress'`,
        `{${[...seen.keys()].join()}}`,
        [...seen.values()].map(({ transactionId }) => transactionId).join(),
        String(tx !== undefined),
    );
    const ids = new Set(kept.flat());
    return [...seen].filter(([id]) => ids.has(id)).map(([, { message }]) => message);
}

/** The options of {@link deliver}. */
export interface DeliverOptions {
    /**
     * Whether to run the handler once more beforehand, roll that back, and fail if a table has kept a
     * write. The default is true. Turn it off to count a handler's calls.
     */
    readonly rollbackCheck?: boolean;
}

/** The deliveries that are running. One that overlaps another cannot tell whose writes it sees. */
const running = shared("deliveries", () => new Set<{ hasCompany: boolean }>());

/**
 * Delivers a message to its handler twice, as a signed request, and throws what the handler throws.
 * With `tx`, each delivery is a savepoint in that transaction. Without it, the handler commits.
 * A delivery that is rolled back comes first: see {@link DeliverOptions.rollbackCheck}.
 *
 * @throws `InvalidMessageError` if a handler would get another value, unless the event has `exact: false`.
 */
export async function deliver<Tx>(
    inbox: Inbox<Tx>,
    message: Message,
    tx?: NoInfer<Tx>,
    { rollbackCheck = true }: DeliverOptions = {},
): Promise<void> {
    const { id, body } = await testRequest(inbox, message, tx);
    const savepoints = tx === undefined ? undefined : new Savepoints(inbox.adapter, tx);
    const adapter = savepoints?.adapter ?? inbox.adapter;
    const send = async (through: Adapter<Tx>) => {
        const { reply, outcomes } = await inbox.process(body, inbox.secrets.sign(id, body), through);
        await savepoints?.settled;
        if (reply.status !== 204) throw outcomes[0]?.error ?? new OutboxError(reply.body);
    };

    const delivery = { hasCompany: false };
    running.add(delivery);
    if (running.size > 1) for (const each of running) each.hasCompany = true;
    try {
        if (rollbackCheck) {
            await checkRollback(
                adapter,
                tx,
                () => send(rollingBack(adapter)),
                () => delivery.hasCompany,
            );
        }
        await send(adapter);
        await send(adapter);
    } finally {
        running.delete(delivery);
    }
}

/** Stores the message in the inbox, and returns the request that a dispatcher would send for it. */
async function testRequest<Tx>(
    inbox: Inbox<Tx>,
    message: Message,
    tx: Tx | undefined,
): Promise<{ id: string; body: Uint8Array }> {
    const row = toRow(message, tx);
    await assertExact(message, row);
    const session = new Session(inbox.adapter, tx);
    if (tx !== undefined && !(await isInTransaction(session))) {
        throw new NoTransactionError("deliver got no open transaction: use withRollback, or omit tx to commit");
    }
    await inbox.schema.check(session);
    // Unsigned, so that the secret stays out of PostgreSQL's log and the driver's errors.
    const [text, id] = await session.row<[string, string]>(
        `SELECT body, headers ->> 'webhook-id' AS id FROM ${inbox.schema.identifier}.outbox_test_request(
    $1::text, $2::text, $3::text, $4::text::jsonb, $5::text::jsonb)`,
        row.aggregate_type,
        row.aggregate_id,
        row.event_type,
        row.payload,
        row.headers,
    );
    // The members before it are strings, in which quotes are escaped, so the first match is the subject.
    const suffix = message.unordered ? `#${JSON.parse(text).id}` : "";
    return { id, body: new TextEncoder().encode(text.replace(/,"subject":"(?:[^"\\]|\\.)*/, `$&${suffix}`)) };
}

async function isInTransaction<Tx>(session: Session<Tx>): Promise<boolean> {
    const first = await session.transactionId();
    return first === (await session.transactionId());
}
