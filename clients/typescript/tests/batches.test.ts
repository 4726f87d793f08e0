import assert from "node:assert/strict";
import { after, beforeEach, type TestContext, test } from "node:test";
import { DeferError, type Handler, Inbox, type InboxOptions, PermanentError } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import { typeormAdapter } from "ordered-outbox/typeorm";
import type { ClientBase } from "pg";
import { DataSource, type EntitySubscriberInterface } from "typeorm";
import {
    batchOf,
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

const { url, pool, drop } = await migratedDatabase();
after(drop);

let a: string;
let b: string;
let clock: { ms: number };
beforeEach((t) => {
    [a, b, clock] = [newId(), newId(), stopClock(t as TestContext)];
});

const inboxWith = (handler: Handler<unknown, ClientBase> = async () => {}, options?: Partial<InboxOptions>) =>
    new Inbox(pgAdapter(pool), { secrets, onError() {}, ...options }).on(Paid, handler);
const send = async (inbox: Inbox<ClientBase>, ...ids: string[]) =>
    statuses(await post(inbox, await paidBatch(pool, ...ids)));
const applied = async (id: string) =>
    (await pool.query("SELECT FROM inbox.outbox_applied WHERE aggregate_id = $1", [id])).rowCount;
const taking = (ms: number) => async () => {
    clock.ms += ms;
};

function failingCall(failing: number): () => Promise<void> {
    let calls = 0;
    return async () => assert.notEqual(++calls, failing);
}

test("batches are announced unless turned off", async () => {
    const request = await paidRequest(pool);
    assert.deepEqual((await post(inboxWith(), request)).headers, { "outbox-batch": "100" });
    assert.deepEqual((await post(inboxWith(undefined, { batching: false }), request)).headers, {});
});

test("a failure ends the batch, and keeps the earlier commits", async () => {
    assert.deepEqual(await send(inboxWith(failingCall(2)), a, a, a, b), [204, 500, null, null]);
    assert.deepEqual([await applied(a), await applied(b)], [1, 0]);
});

test("a deferral ends the batch", async () => {
    const inbox = inboxWith(() => Promise.reject(new DeferError("not yet", { delayMs: 1 })));
    assert.deepEqual(await send(inbox, a, b), [409, null]);
});

test("without batching, a batch is still handled", async () => {
    assert.deepEqual(await send(inboxWith(undefined, { batching: false }), a, a, b), [204, 204, 204]);
});

test("a refused key fails its own message", async () => {
    const [first, second] = [await paidRequest(pool, a), await paidRequest(pool, a)];
    assert.deepEqual(statuses(await post(inboxWith(), batchOf([second, first]))), [204, 500]);
});

test("an outage ends the batch", async () => {
    assert.deepEqual(await send(inboxWith(undefined, { schema: "absent" }), a, a, b), [503, null, null]);
});

test("no message starts after 250 ms", async () => {
    assert.deepEqual(await send(inboxWith(taking(125)), a, a, a, b), [204, 204, null, null]);
    assert.equal(await applied(a), 2);
});

test("a batch does not use up a short timeout", async (t) => {
    t.mock.timers.enable({ apis: ["setTimeout"] });
    assert.deepEqual(await send(inboxWith(taking(200), { timeoutMs: 400 }), a, a), [204, null]);
});

test("the timeout covers the whole request", async () => {
    const inbox = inboxWith((event) => taking(event.aggregateId === a ? 200 : 9900)());
    assert.deepEqual(await send(inbox, a, b), [204, 500]);
});

test("a failure is reported once", async () => {
    const reported: unknown[] = [];
    const onError = (error: unknown) => reported.push(error);
    await send(
        inboxWith((event) => Promise.reject(event.aggregateId), { onError }),
        a,
        a,
        b,
    );
    assert.deepEqual(reported, [a]);
});

test("a long reason is cut to valid text", async () => {
    const inbox = inboxWith(() => Promise.reject(new PermanentError(`x${"😀".repeat(2000)}`)));
    assert.deepEqual(JSON.parse((await post(inbox, await paidBatch(pool, a))).body).results, [
        { status: 422, headers: { "outbox-failure": "permanent" }, body: `x${"😀".repeat(999)}\uFFFD` },
    ]);
});

test("a malformed batch applies nothing", async () => {
    const batch = await paidBatch(pool, a);
    for (const body of [
        "\x1e",
        `${batch.body}\x1e`,
        `${batch.body}\x1e{}\n`,
        batch.body.trimEnd(),
        batch.body.repeat(101),
    ]) {
        assert.equal((await post(inboxWith(), resigned(batch, body))).status, 400);
    }
    assert.equal(await applied(a), 0);
});

async function sendToTypeorm(t: TestContext, subscriber: EntitySubscriberInterface, handler: () => Promise<void>) {
    const dataSource = await new DataSource({ type: "postgres", url }).initialize();
    t.after(() => dataSource.destroy());
    const inbox = new Inbox(typeormAdapter(dataSource), { secrets, onError() {} }).on(Paid, handler);
    // NestJS adds subscribers like this, possibly after the inbox exists.
    dataSource.subscribers.push(subscriber);
    return statuses(await post(inbox, await paidBatch(pool, a, a, a)));
}

for (const hook of ["afterTransactionStart", "beforeTransactionCommit", "afterTransactionCommit"]) {
    test(`TypeORM's ${hook} runs for each message`, async (t) => {
        const listener = t.mock.fn();
        assert.deepEqual(await sendToTypeorm(t, { [hook]: listener }, async () => {}), [204, 204, 204]);
        assert.equal(listener.mock.callCount(), 3);
    });
}
