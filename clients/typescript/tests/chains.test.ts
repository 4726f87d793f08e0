import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { after, test } from "node:test";
import { context, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { defineEvent, Inbox, Outbox } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver, enqueuedBy, withRollback } from "ordered-outbox/testing";
import type { ClientBase } from "pg";
import { z } from "zod";
import { migratedDatabase, newId, Paid, secrets } from "./support.js";

const { pool, drop } = await migratedDatabase();
after(drop);
const adapter = pgAdapter(pool);
const outbox = new Outbox(adapter);
const parent = (traceDigit: string, spanDigit = "1") => `00-${traceDigit.repeat(32)}-${spanDigit.repeat(16)}-01`;
const paid = (headers = {}) => Paid.message(newId(), { cents: 1 }, { headers });

/** Runs `handler` for an event of the trace `a`, unless another is given. */
async function handle<T>(handler: (tx: ClientBase) => Promise<T>, traceparent = parent("a")): Promise<T> {
    const result = Promise.withResolvers<T>();
    const inbox = new Inbox(adapter, { secrets }).on(Paid, async (_, tx) => result.resolve(await handler(tx)));
    await deliver(inbox, paid({ traceparent }), undefined, { rollbackCheck: false });
    return result.promise;
}

async function traceOf(id: string): Promise<string | null> {
    return (await pool.query("SELECT headers ->> 'traceparent' AS t FROM outbox WHERE id = $1", [id])).rows[0].t;
}

function inSpan<T>(traceDigit: string, work: () => T): T {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    const span = { traceId: traceDigit.repeat(32), spanId: "2".repeat(16), traceFlags: 1 };
    return context.with(trace.setSpanContext(context.active(), span), work);
}

test("the trace continues without OpenTelemetry", async () => {
    assert.equal(await traceOf(await handle((tx) => outbox.enqueue(tx, paid()))), parent("a"));
    assert.equal(await traceOf(await handle(() => outbox.enqueueWithoutTransaction(paid()))), parent("a"));
});

test("a span of the same trace is the parent", async () => {
    assert.equal(await traceOf(await handle((tx) => inSpan("a", () => outbox.enqueue(tx, paid())))), parent("a", "2"));
});

test("a span of another trace is not", async () => {
    assert.equal(await traceOf(await handle((tx) => inSpan("b", () => outbox.enqueue(tx, paid())))), parent("a"));
});

test("the caller's traceparent wins", async () => {
    const message = paid({ traceparent: parent("c") });
    assert.equal(await traceOf(await handle((tx) => outbox.enqueue(tx, message))), parent("c"));
});

test("the trace ends with its handler", async () => {
    const later = await handle(async () => AsyncResource.bind(() => outbox.enqueueWithoutTransaction(paid())));
    assert.equal(await traceOf(await later()), null);
});

test("a callback in another handler's context keeps its own trace", async () => {
    const id = await handle(async () => {
        const enqueue = AsyncResource.bind((tx: ClientBase) => outbox.enqueue(tx, paid()));
        return handle(enqueue, parent("b"));
    });
    assert.equal(await traceOf(id), parent("b"));
});

test("the size counts the spaces that PostgreSQL prints", async () => {
    const Listed = defineEvent({ type: "Listed", aggregateType: "order", payload: z.array(z.number()) });
    const message = Listed.message(newId(), Array(349_255).fill(1));
    assert.equal(await traceOf(await handle((tx) => outbox.enqueue(tx, message))), null);
});

test("enqueuedBy shows neither trace nor cause", async () => {
    const effect = paid({ tenant: "eu" });
    const inbox = new Inbox(adapter, { secrets }).on(Paid, (_, tx) => outbox.enqueue(tx, effect));
    await withRollback(adapter, async (tx) => {
        const seen = await enqueuedBy(outbox, () => deliver(inbox, paid({ traceparent: parent("a") }), tx), tx);
        assert.deepEqual(
            seen.map((message) => message.headers),
            [{ tenant: "eu" }],
        );
    });
});
