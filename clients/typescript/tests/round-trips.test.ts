// The pg adapter sends the inbox's statements with BEGIN and COMMIT, which must change no result.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { type Adapter, type Handler, Inbox } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import pg, { type ClientBase } from "pg";
import {
    migratedDatabase,
    newId,
    Paid,
    paidBatch,
    paidRequest,
    post,
    resigned,
    secrets,
    statuses,
    stopClock,
} from "./support.js";

const { pool, drop } = await migratedDatabase();
after(drop);

async function inboxWith(handler: Handler<unknown, ClientBase> = async () => {}, adapter = pgAdapter(pool)) {
    const inbox = new Inbox(adapter, { secrets, onError() {} }).on(Paid, handler);
    await inbox.checkSchema();
    return inbox;
}

const book = (tx: ClientBase, id: string) => tx.query("INSERT INTO ledger (aggregate_id) VALUES ($1)", [id]);
const booked = async (id: string) => (await pool.query("SELECT FROM ledger WHERE aggregate_id = $1", [id])).rowCount;

test("a message takes two round trips besides its handler's", async (t) => {
    const [inbox, request] = [await inboxWith(), await paidRequest(pool)];
    const query = t.mock.method(pg.Client.prototype, "query");
    assert.deepEqual([(await post(inbox, request)).status, query.mock.callCount()], [204, 2]);
});

const mistakes: Record<string, [(tx: ClientBase, id: string) => Promise<unknown>, RegExp]> = {
    "a swallowed error": [(tx, id) => book(tx, id).then(() => tx.query("SELECT 1/0").catch(() => {})), /rethrow it/],
    "a transaction that the handler began": [
        (tx, id) => tx.query("SELECT 1; ROLLBACK; BEGIN").then(() => book(tx, id)),
        /^OutboxError: the handler ended the transaction itself/,
    ],
    "a missing await before a second statement": [
        async (tx, id) => void Promise.allSettled([book(tx, id).then(() => book(tx, id))]),
        /add the missing await/,
    ],
    "a missing await before the first statement": [
        async (tx, id) => void Promise.allSettled([nextTurn().then(() => book(tx, id))]),
        /add the missing await/,
    ],
};
for (const [name, [mistake, explanation]] of Object.entries(mistakes)) {
    test(`${name} commits nothing`, async () => {
        const id = newId();
        const { status, body } = await post(await inboxWith((_, tx) => mistake(tx, id)), await paidRequest(pool));
        assert.deepEqual([status, await booked(id)], [500, 0]);
        assert.match(body, explanation);
    });
}

test("a rejected commit keeps PostgreSQL's message", async () => {
    await pool.query("CREATE TABLE seats (number int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
    const inbox = await inboxWith((_, tx) => tx.query("INSERT INTO seats VALUES (1), (1)"));
    const { status, body } = await post(inbox, await paidRequest(pool));
    assert.equal(status, 500);
    assert.match(body, /duplicate key/);
});

test("fake timers do not stop the commit", async (t) => {
    const [inbox, request] = [await inboxWith(), await paidRequest(pool)];
    t.mock.timers.enable({ apis: ["setImmediate"] });
    assert.equal((await post(inbox, request)).status, 204);
});

test("a key with quotes reaches outbox_apply as a value", async () => {
    const request = await paidRequest(pool);
    const body = JSON.stringify({ ...JSON.parse(request.body), idempotencykey: "o'neil\\'$2$&-1" });
    assert.match((await post(await inboxWith(), resigned(request, body))).body, /is not from source/);
});

test("a wrapped adapter's own statement comes first", async (t) => {
    stopClock(t);
    const inner = pgAdapter(pool);
    const isolate = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ";
    const adapter: Adapter<ClientBase> = {
        ...inner,
        transaction: (body, ...rest) => inner.transaction((tx) => tx.query(isolate).then(() => body(tx)), ...rest),
    };
    let calls = 0;
    const reply = await post(await inboxWith(async () => calls++, adapter), await paidBatch(pool, newId(), newId()));
    assert.deepEqual([statuses(reply), calls], [[204, 204], 2]);
});
