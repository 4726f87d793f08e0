import assert from "node:assert/strict";
import { after, test } from "node:test";
import { drizzle as drizzleOnPg } from "drizzle-orm/node-postgres";
import { type Adapter, Inbox } from "ordered-outbox";
import { drizzleAdapter } from "ordered-outbox/drizzle";
import { postgresAdapter } from "ordered-outbox/postgres";
import { deliver } from "ordered-outbox/testing";
import postgres3 from "postgres3";
import { newPool } from "../conformance/driver.js";
import { connect as connectDrizzle, ledger } from "../conformance/drivers/drizzle.js";
import { connect as connectDrizzlePostgres } from "../conformance/drivers/drizzlepostgres.js";
import { connect as connectKysely } from "../conformance/drivers/kysely.js";
import { connect as connectPostgres } from "../conformance/drivers/postgres.js";
import { migratedDatabase, newId, Paid, secrets } from "./support.js";

const { url, drop } = await migratedDatabase();
const [drizzle, kysely, postgres, sql3] = [
    connectDrizzle(url),
    connectKysely(url),
    connectPostgres(url),
    postgres3(url),
];
after(() => Promise.all([drizzle.close(), kysely.close(), postgres.close(), sql3.end()]).then(drop));

const entry = { aggregate_id: "a", event_id: "1", value: "x" };
const run = <Tx>(adapter: Adapter<Tx>, handler: (tx: Tx) => PromiseLike<unknown>) =>
    deliver(
        new Inbox(adapter, { secrets }).on(Paid, (_, tx) => handler(tx)),
        Paid.message(newId(), { cents: 1 }),
    );

test("postgres.js reports a write without await", async () => {
    await assert.rejects(
        run(postgres.adapter, async (tx) => void tx`DELETE FROM ledger`),
        /never ran/,
    );
    await assert.rejects(
        run(postgresAdapter(sql3), async (tx) => void tx`DELETE FROM ledger`),
        /never ran/,
    );
});

test("postgres.js accepts a write as a fragment", () =>
    assert.doesNotReject(run(postgres.adapter, (tx) => tx`WITH gone AS (${tx`DELETE FROM ledger`}) SELECT 1`)));

test("Drizzle reports a write without await", () =>
    assert.rejects(
        run(drizzle.adapter, async (tx) => void tx.insert(ledger).values(entry)),
        /never ran/,
    ));

test("Drizzle accepts subqueries and savepoints", () =>
    run(drizzle.adapter, async (tx) => {
        const added = tx.$with("added").as(tx.insert(ledger).values(entry).returning());
        assert.deepEqual(await tx.with(added).select().from(added), [entry]);
        await tx.transaction((nested) => nested.delete(ledger));
        assert.deepEqual(await tx.select().from(ledger), []);
    }));

for (const [name, connect] of Object.entries({ pg: connectDrizzle, "postgres.js": connectDrizzlePostgres })) {
    test(`Drizzle on ${name} reports a write without await in a savepoint`, async (t) => {
        const { adapter, close } = connect(url) as typeof drizzle;
        t.after(close);
        type Tx = Parameters<typeof adapter.guard>[0];
        const forget = async (tx: Tx) => void tx.insert(ledger).values(entry);
        const inSavepoint = (tx: Tx) => tx.transaction(forget);
        await assert.rejects(run(adapter, inSavepoint), /never ran/);
        await assert.rejects(
            run(adapter, (tx) => tx.transaction(inSavepoint)),
            /never ran/,
        );
    });
}

test("Drizzle accepts an unfinished write in a savepoint that was rolled back", () =>
    run(drizzle.adapter, (tx) =>
        assert.rejects(
            tx.transaction(async (nested) => await nested.insert(ledger).values([])),
            /at least one value/,
        ),
    ));

test("Drizzle reports a write after with", () =>
    assert.rejects(
        run(drizzle.adapter, async (tx) => void tx.with(tx.$with("all").as(tx.select().from(ledger))).delete(ledger)),
        /never ran/,
    ));

test("Drizzle's relational queries run in tx", async (t) => {
    // Drizzle 1 takes relations in place of a schema.
    const defineRelations = Reflect.get(await import("drizzle-orm"), "defineRelations");
    const config = { client: newPool(url), schema: { ledger }, relations: defineRelations?.({ ledger }) };
    t.after(() => config.client.end());
    await run(drizzleAdapter(drizzleOnPg(config)), async (tx) => {
        await tx.insert(ledger).values(entry);
        assert.deepEqual(await tx.query.ledger.findMany(), [entry]);
        await tx.delete(ledger);
    });
});

test("Kysely reports a write without execute", () =>
    assert.rejects(
        run(kysely.adapter, async (tx) => void tx.insertInto("ledger").values(entry)),
        /never ran/,
    ));

test("Kysely reports a builder that is only awaited", () =>
    assert.rejects(
        run(kysely.adapter, async (tx) => void (await tx.insertInto("ledger").values(entry))),
        /never ran|don't await/, // Kysely 0.27 notices it first.
    ));

test("Kysely reports a write after withSchema", () =>
    assert.rejects(
        run(kysely.adapter, async (tx) => void tx.withSchema("public").deleteFrom("ledger")),
        /never ran/,
    ));

test("Kysely accepts a write as a subquery", () =>
    run(kysely.adapter, async (tx) => {
        const added = tx.insertInto("ledger").values(entry).returning("value");
        assert.deepEqual(
            await tx
                .with("added", () => added)
                .selectFrom("added")
                .selectAll()
                .execute(),
            [{ value: "x" }],
        );
    }));
