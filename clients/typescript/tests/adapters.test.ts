import assert from "node:assert/strict";
import { after, test } from "node:test";
import { DrizzleQueryError, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { Inbox } from "ordered-outbox";
import { drizzleAdapter } from "ordered-outbox/drizzle";
import { pgAdapter } from "ordered-outbox/pg";
import pg from "pg";
import { connectDriver, DRIVERS } from "../conformance/driver.js";
import { describeAdapter } from "./adapter-suite.js";
import { migratedDatabase, Paid, paidRequest, post, secrets } from "./support.js";

const database = await migratedDatabase();
after(() => database.drop());

for (const name of DRIVERS) describeAdapter(name, (url) => connectDriver(name, url), database);

test("adapters refuse a single connection", () => {
    // @ts-expect-error
    assert.throws(() => pgAdapter(new pg.Client()), /needs a Pool/);
    assert.throws(() => drizzleAdapter(drizzle({ client: new pg.Client() })), /not a Client/);
});

test("Drizzle's parameters stay hidden after a bundler has renamed its error", async () => {
    Object.defineProperty(DrizzleQueryError, "name", { value: "t" });
    const inbox = new Inbox(drizzleAdapter(drizzle({ client: database.pool })), { secrets, onError() {} });
    inbox.on(Paid, (_, tx) => tx.execute(sql`SELECT ${"s3cret"}::text, 1/0`));
    assert.match((await post(inbox, await paidRequest(database.pool))).body, /^\w+: division by zero$/);
});
