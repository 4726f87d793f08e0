import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { inspect } from "node:util";
import { defineEvent, type Handler, Inbox, InvalidMessageError, NoTransactionError, Outbox } from "ordered-outbox";
import { deliver, enqueuedBy, withRollback } from "ordered-outbox/testing";
import { z } from "zod";
import type { Driver } from "../conformance/driver.js";
import {
    type Database,
    migratedDatabase,
    newId,
    Paid,
    paidBatch,
    paidRequest,
    post,
    secrets,
    statuses,
    stopClock,
} from "./support.js";

/** A pool that always reuses the connection that was released last may ignore `poolSize`. */
type Connect<Tx> = (url: string, poolSize?: number) => Promise<Driver<Tx>>;

/** What every adapter must do, beyond the conformance suite. */
export function describeAdapter<Tx>(name: string, connect: Connect<Tx>, shared?: Database) {
    describe(name, () => {
        let database: Database;
        let driver: Driver<Tx>;
        let outbox: Outbox<Tx>;
        before(async () => {
            database = shared ?? (await migratedDatabase());
            driver = await connect(database.url);
            outbox = new Outbox(driver.adapter);
        });
        after(async () => {
            await driver.close();
            if (!shared) await database.drop();
        });

        const inboxWith = (handler: Handler<unknown, Tx>, timeoutMs = 30_000) =>
            new Inbox(driver.adapter, { secrets, timeoutMs, onError() {} }).on(Paid, handler);
        const book = async (tx: Tx, id: string) =>
            await driver.book(tx, { aggregate_id: id, event_id: "1", value: "" });
        const booking = () => inboxWith((event, tx) => book(tx, event.aggregateId));
        const count = async (table: string, id: string, tx?: Tx) =>
            (await driver.adapter.query(tx, `SELECT aggregate_id FROM ${table} WHERE aggregate_id = $1::text`, [id]))
                .length;
        const paid = (id = newId()) => Paid.message(id, { cents: 1 });

        test("enqueues one or many", async () => {
            const [one, many] = [paid(), [paid(), paid()]];
            const action = () =>
                driver.transaction(async (tx) => [await outbox.enqueue(tx, one), await outbox.enqueue(tx, many)]);
            assert.deepEqual(await enqueuedBy(outbox, action), [one, ...many]);
        });

        test("keeps the order of calls that are awaited together", async () => {
            const Big = defineEvent({
                type: "Big",
                aggregateType: "order",
                payload: z.bigint().refine(() => nextTurn(true)),
            });
            const id = newId();
            const [first = "", second = ""] = await driver.transaction((tx) =>
                Promise.all([outbox.enqueue(tx, Big.message(id, 1n)), outbox.enqueue(tx, paid(id))]),
            );
            assert.ok(BigInt(first) < BigInt(second));
        });

        const external = () => ({
            source: "acquirer",
            id: newId(),
            aggregateType: "order",
            aggregateId: newId(),
            type: "Paid",
            body: '{"note":  "€"}',
        });

        test("receive commits an event once", async () => {
            const event = external();
            assert.equal(await booking().receive({ ...event, body: Buffer.from(event.body) }), true);
            assert.equal(await booking().receive(event), false);
            const query = `SELECT headers ->> 'outbox:source' AS source, headers ->> 'outbox:id' AS id,
                aggregate_type AS "aggregateType", aggregate_id AS "aggregateId", event_type AS type, payload AS body
                FROM inbox.outbox WHERE aggregate_id = $1`;
            assert.deepEqual((await database.pool.query(query, [event.aggregateId])).rows, [event]);
        });

        test("receiveOrSkip skips only an event without a handler", async () => {
            const [inbox, aggregateId] = [booking().ignore("Viewed"), newId()];
            for (const type of ["Paid", "Viewed", "Disputed"]) {
                assert.equal(await inbox.receiveOrSkip({ ...external(), aggregateId, type }), true);
            }
            const query = "SELECT status FROM inbox.outbox WHERE aggregate_id = $1 ORDER BY id";
            const statuses = (await database.pool.query(query, [aggregateId])).rows.map((row) => row.status);
            assert.deepEqual(statuses, ["pending", "pending", "done"]);
        });

        test("receive survives an outer rollback", async () => {
            const event = external();
            const outer = driver.transaction(async () => {
                await booking().receive(event);
                throw new Error("undo");
            });
            await assert.rejects(outer, /undo/);
            assert.equal(await count("inbox.outbox", event.aggregateId), 1);
        });

        test("receive closes a read-only connection", async (t) => {
            // Prisma's built-in pool takes a connection back in the background, and may open another meanwhile.
            const fresh = await connect(database.url, 1);
            t.after(() => fresh.close());
            await fresh.transaction(async (tx) => await fresh.execute(tx, "SET default_transaction_read_only = on"));
            const inbox = new Inbox(fresh.adapter, { secrets });
            await assert.rejects(inbox.receive(external()), (error) => /read-only transaction/.test(inspect(error)));
            assert.equal(await inbox.receive(external()), true);
        });

        test("receive rejects an invalid event", async () => {
            const bodies = [{}, "\0", "\ud800", Buffer.of(0xff)].map((body) => ({ body }));
            for (const wrong of [{ source: "a b" }, { id: undefined }, ...bodies] as object[]) {
                await assert.rejects(booking().receive({ ...external(), ...wrong }), InvalidMessageError);
            }
        });

        test("refuses to enqueue on the pool", async () => {
            await assert.rejects(outbox.enqueue(driver.outside as Tx, paid()), NoTransactionError);
        });

        test("refuses to enqueue after the commit", async () => {
            const id = newId();
            const { tx } = await driver.transaction(async (tx) => ({ tx }));
            await assert.rejects(outbox.enqueue(tx, paid(id)));
            assert.equal(await count("outbox", id), 0);
        });

        test("keeps the payload out of errors", async () => {
            const enqueue = driver.transaction((tx) => outbox.enqueue(tx, Paid.message("a b", { cents: 987654321 })));
            await assert.rejects(enqueue, (e) => e instanceof InvalidMessageError && !inspect(e).includes("987654321"));
        });

        test("delivers once inside a test's transaction", async () => {
            const id = newId();
            await withRollback(driver.adapter, async (tx) => {
                await deliver(booking(), paid(id), tx);
                assert.equal(await count("ledger", id, tx), 1);
            });
            assert.equal(await count("ledger", id), 0);
        });

        test("the rollback check finds a write on the pool", async () => {
            const inbox = inboxWith((event) => book(driver.outside as Tx, event.aggregateId));
            await withRollback(driver.adapter, (tx) =>
                assert.rejects(deliver(inbox, paid(), tx), /wrote to public.ledger outside its transaction/),
            );
        });

        test("a failed delivery leaves the transaction usable", async () => {
            const id = newId();
            const failing = inboxWith((_, tx) => book(tx, id).then(() => driver.execute(tx, "SELECT 1/0")));
            await driver.transaction(async (tx) => {
                await assert.rejects(deliver(failing, paid(id), tx), (error) =>
                    /division by zero/.test(inspect(error)),
                );
                await deliver(booking(), paid(id), tx);
            });
            assert.equal(await count("ledger", id), 1);
        });

        test("reports PostgreSQL's message, not the statement", async () => {
            const inbox = inboxWith((_, tx) => driver.execute(tx, "SELECT 1/0"));
            const { status, body } = await post(inbox, await paidRequest(database.pool));
            assert.equal(status, 500);
            assert.match(body, /^\w+Error: division by zero$/);
        });

        test("closes tx when the handler returns", async () => {
            const id = newId();
            const kept = Promise.withResolvers<{ tx: Tx }>();
            await deliver(
                inboxWith(async (_, tx) => kept.resolve({ tx })),
                paid(),
            );
            await assert.rejects(book((await kept.promise).tx, id));
            assert.equal(await count("ledger", id), 0);
        });

        test("a busy handler writes nothing after its timeout", async () => {
            const id = newId();
            const running = Promise.withResolvers<unknown>();
            const bookForever = async (tx: Tx) => {
                for (;;) await book(tx, id);
            };
            const inbox = inboxWith((_, tx) => bookForever(tx).catch(running.resolve), 600);
            const { status, body } = await post(inbox, await paidRequest(database.pool));
            assert.deepEqual([status, body.split(":")[0]], [500, "TimeoutError"]);
            await running.promise;
            assert.equal(await count("ledger", id), 0);
        });

        test("statements without await fail the request", async () => {
            const id = newId();
            const bookTwice = (tx: Tx) => book(tx, id).then(() => book(tx, id));
            const inbox = inboxWith(async (_, tx) => void bookTwice(tx).catch(() => {}));
            await assert.rejects(deliver(inbox, paid()), /add the missing await/);
            assert.equal(await count("ledger", id), 0);
        });

        test("each message of a batch has its own transaction", async (t) => {
            stopClock(t);
            const id = newId();
            assert.deepEqual(statuses(await post(booking(), await paidBatch(database.pool, id, id))), [204, 204]);
            const query = "SELECT DISTINCT xmin::text FROM ledger WHERE aggregate_id = $1";
            assert.equal((await database.pool.query(query, [id])).rowCount, 2);
        });

        const mistakes: Record<string, (tx: Tx, id: string) => Promise<unknown>> = {
            "a swallowed error": (tx) => Promise.allSettled([driver.execute(tx, "SELECT 1/0")]),
            "a rollback": (tx) => Promise.allSettled([driver.execute(tx, "ROLLBACK")]),
            "a missing await": async (tx, id) => void Promise.allSettled([book(tx, id).then(() => book(tx, id))]),
        };
        for (const [mistake, make] of Object.entries(mistakes)) {
            test(`${mistake} in a batch fails its own message`, async (t) => {
                stopClock(t);
                const id = newId();
                let calls = 0;
                const inbox = inboxWith((_, tx) => (++calls === 2 ? make(tx, id) : book(tx, id)));
                const reply = await post(inbox, await paidBatch(database.pool, id, id, id));
                assert.deepEqual(statuses(reply), [204, 500, null]);
                assert.deepEqual(
                    [calls, await count("ledger", id), await count("inbox.outbox_applied", id)],
                    [2, 1, 1],
                );
            });
        }

        test("nothing is written after a rollback", { skip: !/^(pg|postgres|drizzle)/i.test(name) }, async () => {
            const id = newId();
            const inbox = inboxWith(async (_, tx) => {
                await driver.execute(tx, "ROLLBACK");
                await book(tx, id);
            });
            assert.deepEqual(statuses(await post(inbox, await paidBatch(database.pool, id))), [500]);
            assert.equal(await count("ledger", id), 0);
        });

        test("a lost connection is an outage", async () => {
            const inbox = inboxWith(async (_, tx) => {
                await driver.execute(tx, "SELECT pg_terminate_backend(pg_backend_pid())");
            });
            assert.deepEqual(statuses(await post(inbox, await paidBatch(database.pool, newId()))), [503]);
        });

        test("a handler can roll back to a savepoint", async () => {
            const id = newId();
            const inbox = inboxWith(async (_, tx) => {
                await driver.execute(tx, "SAVEPOINT mine");
                await driver.execute(tx, "ROLLBACK TO mine");
                await book(tx, id);
            });
            assert.deepEqual(statuses(await post(inbox, await paidBatch(database.pool, id))), [204]);
            assert.equal(await count("ledger", id), 1);
        });

        test("tx stays closed during the next handler", async (t) => {
            stopClock(t);
            const id = newId();
            let first: Tx | undefined;
            const inbox = inboxWith((_, tx) => {
                first ??= tx;
                return book(first, id);
            });
            assert.deepEqual(statuses(await post(inbox, await paidBatch(database.pool, id, id))), [204, 500]);
            assert.equal(await count("ledger", id), 1);
        });

        test("an enqueue without await fails the request", async () => {
            const id = newId();
            const inbox = inboxWith(async (_, tx) => void outbox.enqueue(tx, paid(id)).catch(() => {}));
            await assert.rejects(deliver(inbox, paid()), /add the missing await/);
            assert.equal(await count("outbox", id), 0);
        });
    });
}
