import assert from "node:assert/strict";
import { after, type TestContext, test } from "node:test";
import { type Handler, Inbox, type Reply } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import pg, { type ClientBase } from "pg";
import { migratedDatabase, Paid, paidRequest, post, secrets, stopClock } from "./support.js";

const { url, pool, drop } = await migratedDatabase();
after(drop);

async function send(through: pg.Pool, timeoutMs: number, handler: Handler<unknown, ClientBase> = async () => {}) {
    const inbox = new Inbox(pgAdapter(through), { secrets, timeoutMs, onError() {} }).on(Paid, handler);
    return post(inbox, await paidRequest(pool));
}

function assertNoConnection({ status, headers, body }: Reply): void {
    assert.deepEqual([status, headers["outbox-failure"]], [503, "no-connection"]);
    assert.match(body, /check the database, and the size of the pool$/);
    assert.doesNotMatch(body, /raise/);
}

/** Sends a request that uses up its 60 s, of which the pool takes `waitMs`. */
function timeOutAfterWaiting(t: TestContext, waitMs: number): Promise<Reply> {
    const clock = stopClock(t);
    const slow = new pg.Pool({ connectionString: url }).on("acquire", () => {
        clock.ms += waitMs;
    });
    t.after(() => slow.end());
    return send(slow, 60_000, async () => {
        clock.ms += 60_000 - waitMs;
    });
}

test("an exhausted pool is no connection", async (t) => {
    const small = new pg.Pool({ connectionString: url, max: 1 });
    const held = await small.connect();
    t.after(() => {
        held.release();
        return small.end();
    });
    assertNoConnection(await send(small, 50));
});

test("a refused login is no connection", async () => {
    const reply = await send(new pg.Pool({ connectionString: `${url}_absent` }), 60_000);
    assertNoConnection(reply);
    assert.match(reply.body, /does not exist/);
});

test("a timeout that mostly waited for the pool is no connection", async (t) => {
    assertNoConnection(await timeOutAfterWaiting(t, 30_001));
});

test("a timeout that mostly ran the handler is the handler's", async (t) => {
    const { status, headers } = await timeOutAfterWaiting(t, 30_000);
    assert.deepEqual([status, headers["outbox-failure"]], [500, undefined]);
});

test("a connection that is lost in the handler is a plain outage", async () => {
    const reply = await send(pool, 60_000, (_, tx) => tx.query("SELECT pg_terminate_backend(pg_backend_pid())"));
    assert.deepEqual([reply.status, reply.headers["outbox-failure"]], [503, undefined]);
});
