import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { after, describe, type TestContext, test } from "node:test";
import express, { type RequestHandler } from "express";
import {
    DeferError,
    enqueuedAggregateId,
    type Handler,
    Inbox,
    type InboxOptions,
    InvalidPayloadError,
    NoTransactionError,
    PermanentError,
    type ReceivedEvent,
} from "ordered-outbox";
import { expressHandler } from "ordered-outbox/express";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver, withRollback } from "ordered-outbox/testing";
import type pg from "pg";
import type { ClientBase } from "pg";
import { migratedDatabase, newId, Paid, paidRequest, post, resigned, secrets } from "./support.js";

const { pool, drop } = await migratedDatabase();
after(drop);
const adapter = pgAdapter(pool);
const paid = () => Paid.message(newId(), { cents: 1 });
const inboxWith = (handler: Handler<{ cents: number }, ClientBase> = async () => {}, options?: Partial<InboxOptions>) =>
    new Inbox(adapter, { secrets, onError() {}, ...options }).on(Paid, handler);
const statusOf = async (inbox: Inbox<ClientBase>) => (await post(inbox, await paidRequest(pool))).status;

describe("setup", () => {
    test("needs every secret", () => {
        for (const secrets of [undefined, "", " \n", [], ["whsec_AAAA", undefined]]) {
            assert.throws(() => new Inbox(adapter, { secrets }), /missing or empty/);
        }
    });

    test("does not echo a malformed secret", () => {
        for (const secrets of ["hunter2", "whsec_", "whsec_hunter2!"]) {
            assert.throws(() => new Inbox(adapter, { secrets }), {
                message: "a secret is malformed: it must be whsec_ followed by Base64",
            });
        }
    });

    test("accepts a secret file's content", async () => {
        assert.equal(
            await statusOf(inboxWith(undefined, { secrets: `\uFEFFwhsec_AAAA\r\n${secrets.replace("=", "")}\r\n` })),
            204,
        );
    });

    test("refuses a second handler", () => {
        assert.throws(() => inboxWith().on(Paid, async () => {}), /already handled/);
        assert.throws(() => inboxWith().ignore(Paid), /already handled/);
    });

    test("lets a hot reload replace a handler", async (t) => {
        const warn = t.mock.method(console, "warn", () => {});
        const { env } = process;
        process.env = { ...env, NODE_ENV: "development" };
        t.after(() => Object.assign(process, { env }));
        const stale = () => Promise.reject(new Error("stale"));
        const inbox = inboxWith(stale).on(Paid, stale);
        assert.equal(await statusOf(inbox.on(Paid, async () => {})), 204);
        assert.equal(warn.mock.callCount(), 1);
    });

    test("refuses a timeout of NaN", () => {
        assert.throws(() => inboxWith(undefined, { timeoutMs: Number.NaN }), RangeError);
    });
});

describe("a handler", () => {
    test("gets the event's attributes once", async () => {
        const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
        const headers = { tenant: ',"data":1' };
        const events: ReceivedEvent<unknown>[] = [];
        const message = Paid.message("order-1", { cents: 5 }, { headers: { ...headers, traceparent } });
        await deliver(
            inboxWith(async (event) => events.push(event)),
            message,
            undefined,
            { rollbackCheck: false },
        );
        assert.deepEqual(
            events.map((event) => ({ ...event, id: /^\d+$/.test(event.id), time: event.time.getFullYear() > 2000 })),
            [
                {
                    id: true,
                    time: true,
                    source: "test",
                    type: "Paid",
                    aggregateType: "order",
                    aggregateId: "order-1",
                    headers,
                    traceparent,
                    tracestate: undefined,
                    payload: { cents: 5 },
                },
            ],
        );
    });

    test("must return a promise", async () => {
        // @ts-expect-error
        const inbox = inboxWith(() => {});
        await assert.rejects(deliver(inbox, paid()), /make it async/);
    });

    test("fails by returning an error", async () => {
        assert.equal(await statusOf(inboxWith(async () => new DeferError("later", { delayMs: 1 }))), 409);
    });

    test("fails by returning a failed response", async () => {
        assert.equal(await statusOf(inboxWith(async () => new Response("no", { status: 404 }))), 500);
        assert.equal(await statusOf(inboxWith(async () => new Response("yes"))), 204);
        assert.equal(await statusOf(inboxWith(async () => ({ ok: false, status: 500 }))), 204);
    });

    test("may not swallow a database error", async () => {
        await assert.rejects(
            deliver(
                inboxWith((_, tx) => tx.query("SELECT 1/0").catch(() => {})),
                paid(),
            ),
            /rethrow it/,
        );
    });

    test("may not commit", async () => {
        await assert.rejects(
            deliver(
                inboxWith((_, tx) => tx.query("COMMIT; BEGIN")),
                paid(),
            ),
            /ended the transaction/,
        );
    });

    test("may not release the client", async () => {
        await assert.rejects(
            deliver(
                inboxWith(async (_, tx) => (tx as pg.PoolClient).release()),
                paid(),
            ),
            /remove the call/,
        );
    });

    test("causes no outage with another server's error", async () => {
        const error = Object.assign(new Error("shutting down"), { code: "57P01", severity: "FATAL" });
        assert.equal(await statusOf(inboxWith(() => Promise.reject(error))), 500);
    });

    test("has its error reported", async () => {
        const [error, reported] = [new Error("no account"), [] as unknown[]];
        await statusOf(inboxWith(() => Promise.reject(error), { onError: (error) => reported.push(error) }));
        assert.deepEqual(reported, [error]);
    });

    test("that blocks past its timeout is not committed", async () => {
        const block = async () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
        await assert.rejects(deliver(inboxWith(block, { timeoutMs: 500 }), paid()), { name: "TimeoutError" });
    });
});

describe("a request", () => {
    test("gets 503 without the schema", async () => {
        assert.equal(await statusOf(inboxWith(undefined, { schema: "absent" })), 503);
    });

    test("gets 400 unless data is last", async () => {
        const request = await paidRequest(pool);
        assert.equal(
            (await post(inboxWith(), resigned(request, request.body.replace(/}$/, ',"more":1}')))).status,
            400,
        );
    });
});

describe("serving", () => {
    const oversized = "x".repeat(11 * 2 ** 20);

    async function viaExpress(t: TestContext, parser: RequestHandler, body?: string): Promise<Response> {
        const server = express().use(parser).post("/", expressHandler(inboxWith())).listen(0, "127.0.0.1");
        t.after(() => server.close().closeAllConnections());
        await once(server, "listening");
        const init = { method: "POST", ...(await paidRequest(pool)), ...(body && { body }) };
        return fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, init);
    }

    test("fetch explains a framework's own request", async () => {
        // @ts-expect-error
        await assert.rejects(inboxWith().fetch({ raw: {} }), /c\.req\.raw/);
    });

    test("Express takes a raw parser's bytes", async (t) => {
        assert.equal((await viaExpress(t, express.raw({ type: "*/*" }))).status, 204);
    });

    test("Express explains a parsed body", async (t) => {
        assert.match(await (await viaExpress(t, express.json({ type: "*/*" }))).text(), /before any body parser/);
    });

    test("Express limits the body", async (t) => {
        assert.equal((await viaExpress(t, express.json(), oversized)).status, 413);
    });

    test("Fetch explains a used body", async () => {
        const request = new Request("http://localhost", { method: "POST", ...(await paidRequest(pool)) });
        await request.json();
        assert.match(await (await inboxWith().fetch(request)).text(), /before any body parser/);
    });

    test("Fetch limits the body", async () => {
        const response = await inboxWith().fetch(new Request("http://localhost", { method: "POST", body: oversized }));
        assert.equal(response.status, 413);
    });
});

describe("deliver", () => {
    test("throws the handler's own error", async () => {
        const error = new Error("no account");
        await assert.rejects(
            deliver(
                inboxWith(() => Promise.reject(error)),
                paid(),
            ),
            (thrown) => thrown === error,
        );
    });

    test("gives an unordered event its suffix", async () => {
        const seen: string[][] = [];
        const inbox = inboxWith(async (event) => seen.push([event.id, event.aggregateId, enqueuedAggregateId(event)]));
        const headers = { note: ',"subject":"x' };
        await deliver(inbox, Paid.message('a"\\#1', { cents: 1 }, { unordered: true, headers }));
        const [id, ...aggregateIds] = seen[0] ?? [];
        assert.deepEqual(aggregateIds, [`a"\\#1#${id}`, 'a"\\#1']);
    });

    test("throws an invalid payload as a PermanentError", async () => {
        await assert.rejects(
            deliver(inboxWith(), Paid.message(newId(), { cents: "1" as never })),
            (error) => error instanceof PermanentError && error instanceof InvalidPayloadError,
        );
    });

    test("leaves the timeouts as they were", () =>
        withRollback(adapter, async (tx) => {
            const timeouts = async () =>
                (await tx.query("SELECT name, setting FROM pg_settings WHERE name ~ 'timeout'")).rows;
            await tx.query("SET LOCAL statement_timeout = '7min'");
            const before = await timeouts();
            await deliver(inboxWith(), paid(), tx);
            assert.deepEqual(await timeouts(), before);
        }));

    test("refuses a pool as the transaction", async () => {
        // @ts-expect-error
        await assert.rejects(deliver(inboxWith(), paid(), pool), NoTransactionError);
    });
});
