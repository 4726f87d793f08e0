import assert from "node:assert/strict";
import { after, test } from "node:test";
import { type Handler, Inbox, Outbox } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver, withRollback } from "ordered-outbox/testing";
import type { ClientBase } from "pg";
import { migratedDatabase, newId, Paid, secrets } from "./support.js";

const { pool, drop } = await migratedDatabase();
after(drop);
const adapter = pgAdapter(pool);
const paid = () => Paid.message(newId(), { cents: 1 });
const inboxWith = (handler: Handler<unknown, ClientBase>) => new Inbox(adapter, { secrets }).on(Paid, handler);
const book = (on: Pick<ClientBase, "query">) => on.query("INSERT INTO ledger DEFAULT VALUES");

test("finds a message outside the transaction", async () => {
    const inbox = inboxWith(() => new Outbox(adapter).enqueueWithoutTransaction(paid()));
    await assert.rejects(deliver(inbox, paid()), /wrote to public.outbox outside/);
});

test("can be turned off", async (t) => {
    const handler = t.mock.fn(() => book(pool));
    await deliver(inboxWith(handler), paid(), undefined, { rollbackCheck: false });
    assert.equal(handler.mock.callCount(), 1);
});

test("leaves no lock in the test's transaction", () =>
    withRollback(adapter, async (tx) => {
        await deliver(
            inboxWith(async () => {}),
            paid(),
            tx,
        );
        await assert.doesNotReject(pool.query("BEGIN; LOCK ledger NOWAIT; COMMIT"));
    }));

test("only warns beside another writer", async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    let isWriting = true;
    const writing = (async () => {
        while (isWriting) await book(pool).then(() => pool.query("SELECT pg_sleep(0.05)"));
    })();
    await deliver(
        inboxWith(() => book(pool)),
        paid(),
    ).finally(() => {
        isWriting = false;
    });
    await writing;
    assert.match(warn.mock.calls[0]?.arguments[0], /public.ledger changed, but other tests/);
});

test("only warns beside another delivery", async (t) => {
    const warn = t.mock.method(console, "warn", () => {});
    const [started, otherEnded] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const waiting = inboxWith(() => {
        started.resolve();
        return otherEnded.promise;
    });
    const mine = deliver(waiting, paid());
    await started.promise;
    await deliver(
        inboxWith((_, tx) => book(tx)),
        paid(),
    ).finally(otherEnded.resolve);
    await mine;
    assert.equal(warn.mock.callCount(), 1);
});

test("does not wait for a locked table", (t) =>
    withRollback(adapter, async (other) => {
        const warn = t.mock.method(console, "warn", () => {});
        await other.query("LOCK ledger");
        await deliver(
            inboxWith(async () => {}),
            paid(),
        );
        assert.match(warn.mock.calls[0]?.arguments[0], /locked or dropped/);
    }));

test("warns in a transaction that cannot see other commits", (t) =>
    withRollback(adapter, async (tx) => {
        const warn = t.mock.method(console, "warn", () => {});
        await tx.query("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ");
        await deliver(
            inboxWith(() => book(pool)),
            paid(),
            tx,
        );
        assert.match(warn.mock.calls[0]?.arguments[0], /Use READ COMMITTED/);
    }));
