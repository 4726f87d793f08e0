import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { context, createTraceState, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
    defineEvent,
    InvalidMessageError,
    type Message,
    type MessageOptions,
    NoTransactionError,
    Outbox,
} from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import { enqueuedBy, withRollback } from "ordered-outbox/testing";
import { z } from "zod";
import { migratedDatabase, newId, Paid, Scanned } from "./support.js";

const { pool, drop } = await migratedDatabase();
after(drop);
const adapter = pgAdapter(pool);
const outbox = new Outbox(adapter);
const paid = (options?: MessageOptions) => Paid.message(newId(), { cents: 1 }, options);

async function stored(message: Message, column: string): Promise<unknown> {
    const id = await outbox.enqueueWithoutTransaction(message);
    return (await pool.query(`SELECT ${column} AS value FROM outbox WHERE id = $1`, [id])).rows[0].value;
}

describe("enqueue", () => {
    test("refuses a client in autocommit mode", async () => {
        const client = await pool.connect();
        await assert.rejects(outbox.enqueue(client, paid()).finally(client.release), NoTransactionError);
    });

    test("refuses a pool after BEGIN", async () => {
        await pool.query("BEGIN");
        // @ts-expect-error
        const enqueuing = outbox.enqueue(pool, paid());
        await assert.rejects(
            enqueuing.finally(() => pool.query("ROLLBACK")),
            NoTransactionError,
        );
    });

    test("refuses arguments that it would drop", async () => {
        // @ts-expect-error
        await withRollback(adapter, (tx) => assert.rejects(outbox.enqueue(tx, paid(), paid()), /as one array/));
        // @ts-expect-error
        await assert.rejects(outbox.enqueueWithoutTransaction(paid(), { delayMs: 1 }), /too many arguments/);
    });

    test("refuses a missing transaction", async () => {
        // @ts-expect-error
        await assert.rejects(outbox.enqueue(undefined, paid()), NoTransactionError);
    });

    test("rejects if the commit overtakes it", async () => {
        const [{ enqueuing }] = await adapter.transaction(
            async (tx) => [{ enqueuing: assert.rejects(outbox.enqueue(tx, paid()), NoTransactionError) }] as const,
            0,
        );
        await enqueuing;
    });

    test("goes on after an earlier call was refused", () =>
        withRollback(adapter, async (tx) => {
            const calls = [paid({ delayMs: -1 }), paid()].map((message) => outbox.enqueue(tx, message));
            const results = await Promise.allSettled(calls);
            assert.deepEqual(
                results.map(({ status }) => status),
                ["rejected", "fulfilled"],
            );
        }));

    test("accepts an empty list", async () => {
        assert.deepEqual(await outbox.enqueueWithoutTransaction([]), []);
    });

    test("stores the options", async () => {
        const availableAt = new Date("2040-01-02T03:04:05.678Z");
        assert.deepEqual(await stored(paid({ availableAt }), "available_at"), availableAt);
        assert.equal(await stored(paid({ delayMs: 90_000 }), "(available_at - created_at)::text"), "00:01:30");
        assert.equal(await stored(paid({ unordered: true }), "ordered"), false);
        assert.deepEqual(await stored(paid({ headers: { tenant: "eu" } }), "headers"), { tenant: "eu" });
    });

    const invalid: Record<string, object> = {
        "a reserved header": { headers: { "outbox:body": "text" } },
        "an undefined header": { headers: { tenant: undefined } },
        "headers in a Map": { headers: new Map([["tenant", "eu"]]) },
        "a delay of NaN": { delayMs: Number.NaN },
        "an invalid time": { availableAt: new Date("soon") },
        "a time and a delay": { availableAt: new Date(), delayMs: 1 },
    };
    for (const [name, options] of Object.entries(invalid)) {
        test(`rejects ${name}`, () =>
            assert.rejects(outbox.enqueueWithoutTransaction(paid(options)), InvalidMessageError));
    }

    test("rejects a payload that no handler could read", async () => {
        const Dated = defineEvent({ type: "Dated", aggregateType: "order", payload: z.object({ at: z.date() }) });
        await assert.rejects(outbox.enqueueWithoutTransaction(Dated.message(newId(), { at: new Date() })), {
            name: "InvalidMessageError",
            message: "Dated, as JSON, does not match its schema at payload.at",
        });
    });
});

describe("trace context", () => {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    const span = {
        traceId: "a".repeat(32),
        spanId: "b".repeat(16),
        traceFlags: 1,
        traceState: createTraceState("k=v"),
    };
    const traceparent = `00-${span.traceId}-${span.spanId}-01`;
    const traced = (headers: Record<string, string>) =>
        context.with(trace.setSpanContext(context.active(), span), () => stored(paid({ headers }), "headers"));
    const filler = (length: number) => Object.fromEntries(Array.from({ length }, (_, n) => [`h${n}`, "x"]));

    test("becomes two headers", async () => assert.deepEqual(await traced({}), { traceparent, tracestate: "k=v" }));

    test("yields to the caller's", async () =>
        assert.deepEqual(await traced({ TraceParent: "x" }), { TraceParent: "x" }));

    test("stays within seven headers", async () => {
        assert.deepEqual(await traced(filler(6)), { ...filler(6), traceparent });
    });

    test("counts the header of a binary body", async () => {
        const message = Scanned.message(newId(), Uint8Array.of(1), { headers: filler(5) });
        assert.deepEqual(
            await context.with(trace.setSpanContext(context.active(), span), () => stored(message, "headers")),
            { ...filler(5), "outbox:body": "text", "outbox-binary": "image/png", traceparent },
        );
    });
});

describe("enqueuedBy", () => {
    test("omits what was rolled back", async () => {
        assert.deepEqual(await enqueuedBy(outbox, () => withRollback(adapter, (tx) => outbox.enqueue(tx, paid()))), []);
    });

    test("omits what was left uncommitted on a pooled connection", async (t) => {
        t.after(() => pool.query("ROLLBACK"));
        const forgetCommit = async () => {
            const client = await pool.connect();
            await client.query("BEGIN");
            await outbox.enqueue(client, paid()).finally(client.release);
        };
        assert.deepEqual(await enqueuedBy(outbox, forgetCommit), []);
    });

    test("sees into the test's transaction", () =>
        withRollback(adapter, async (tx) => {
            const message = paid();
            assert.deepEqual(await enqueuedBy(outbox, () => outbox.enqueue(tx, message), tx), [message]);
        }));

    test("omits a concurrent test's messages", async () => {
        const otherEnded = Promise.withResolvers<void>();
        const mine = enqueuedBy(outbox, () => otherEnded.promise);
        await enqueuedBy(outbox, () => outbox.enqueueWithoutTransaction(paid()));
        otherEnded.resolve();
        assert.deepEqual(await mine, []);
    });
});
