import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { prismaAdapter } from "../dist/esm/adapters/prisma.js";
import { Inbox } from "../dist/esm/index.js";
import { inboxSql, outboxSql } from "../dist/esm/migrations.js";
import { deliver } from "../dist/esm/testing.js";
import { describeAdapter } from "../tests/adapter-suite.js";
import { emptyDatabase, installedSchemas, migratedDatabase, Paid, secrets, version } from "../tests/support.js";
import { connect, newClient } from "./driver.js";
import { Prisma } from "./generated/client.js";

describeAdapter("prisma", async (url, poolSize) => connect(url, poolSize));

test("Prisma reports a write without await", async (t) => {
    const database = await migratedDatabase();
    const { adapter, close } = connect(database.url);
    t.after(() => close().then(database.drop));
    const inbox = new Inbox(adapter, { secrets }).on(Paid, async (_, tx) => void tx.ledger.deleteMany());
    await assert.rejects(deliver(inbox, Paid.message("order-1", { cents: 1 })), /never ran/);
});

const skip = Prisma.prismaVersion.client.startsWith("6.") && "Prisma 6 has no tx.$transaction";
test("a batch stays in the handler's transaction", { skip }, async (t) => {
    const database = await migratedDatabase();
    const { adapter, close } = connect(database.url);
    t.after(() => close().then(database.drop));
    const data = { aggregate_id: "order-1", event_id: "1", value: "" };
    const inbox = new Inbox(adapter, { secrets }).on(Paid, async (_, tx) => {
        const [, count] = await tx.$transaction([tx.ledger.create({ data }), tx.ledger.count()]);
        throw new Error(`counted ${count}`);
    });
    await assert.rejects(deliver(inbox, Paid.message("order-1", { cents: 1 })), /counted 1/);
    assert.equal((await database.pool.query("SELECT FROM ledger")).rowCount, 0);
});

test("Prisma reports a write without await in a savepoint", { skip }, async (t) => {
    const database = await migratedDatabase();
    const { adapter, close } = connect(database.url);
    t.after(() => close().then(database.drop));
    const inbox = new Inbox(adapter, { secrets }).on(Paid, (_, tx) =>
        tx.$transaction(async (nested) => void nested.ledger.deleteMany()),
    );
    await assert.rejects(deliver(inbox, Paid.message("order-1", { cents: 1 })), /never ran/);
});

test("tx keeps a client's extensions", async (t) => {
    const database = await migratedDatabase();
    const prisma = newClient(database.url).$extends({
        model: { ledger: { currency: () => "EUR" } },
    });
    t.after(() => prisma.$disconnect().then(database.drop));
    const seen: [string, number][] = [];
    const inbox = new Inbox(prismaAdapter(prisma), { secrets });
    inbox.on(Paid, async (_, tx) => seen.push([tx.ledger.currency(), await tx.ledger.count()]));
    await prisma.$transaction((tx) =>
        deliver(inbox, Paid.message("order-1", { cents: 1 }), tx, { rollbackCheck: false }),
    );
    assert.deepEqual(seen, [["EUR", 0]]);
});

test("Prisma Migrate runs the scripts", async (t) => {
    const database = await emptyDatabase();
    const folder = mkdtempSync(`${tmpdir()}/migrations-`);
    t.after(() => database.drop().finally(() => rmSync(folder, { recursive: true })));
    for (const [name, script] of Object.entries({
        "1_outbox": outboxSql("messages", { version }),
        "2_inbox": inboxSql("inbox", { version }),
    })) {
        mkdirSync(`${folder}/${name}`);
        writeFileSync(`${folder}/${name}/migration.sql`, script);
    }
    const env = { ...process.env, DATABASE_URL: database.url, MIGRATIONS: folder };
    // `dev` also replays them in a shadow database, and would fail on drift.
    for (const command of [["deploy"], ["dev", "--name", "ledger"]]) {
        execFileSync("node_modules/.bin/prisma", ["migrate", ...command], { cwd: new URL(".", import.meta.url), env });
    }
    assert.deepEqual(await installedSchemas(database.pool), ["inbox", "messages"]);
});
