import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { afterEach, beforeEach, test } from "node:test";
import { drizzle } from "drizzle-orm/node-postgres";
import { migrate } from "drizzle-orm/node-postgres/migrator";
import { Kysely, PostgresDialect, sql } from "kysely";
import { Migrator } from "kysely/migration";
import { Inbox, Outbox } from "ordered-outbox";
import { drizzleAdapter } from "ordered-outbox/drizzle";
import { inboxSql, outboxSql } from "ordered-outbox/migrations";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver } from "ordered-outbox/testing";
import { DataSource, type MigrationInterface, type QueryRunner } from "typeorm";
import { type Database, emptyDatabase, installedSchemas, Paid, Scanned, secrets, version } from "./support.js";

// A database has room for one outbox.
let url: string;
let pool: Database["pool"];
let drop: Database["drop"];
beforeEach(async () => {
    ({ url, pool, drop } = await emptyDatabase());
});
afterEach(() => drop());

const message = Paid.message("order-1", { cents: 1 });
const assertInstalled = async (schema: string) => assert.ok((await installedSchemas(pool)).includes(schema));

test("TypeORM runs the script", async () => {
    class Outbox1700000000000 implements MigrationInterface {
        up = (runner: QueryRunner) => runner.query(outboxSql("typeorm", { version }));
        down = async () => {};
    }
    const dataSource = await new DataSource({ type: "postgres", url, migrations: [Outbox1700000000000] }).initialize();
    await dataSource.runMigrations().finally(() => dataSource.destroy());
    await assertInstalled("typeorm");
});

test("Kysely runs the script", async () => {
    const up = async (db: Kysely<unknown>) => void (await sql.raw(inboxSql("kysely", { version })).execute(db));
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
    const { error } = await new Migrator({
        db,
        provider: { getMigrations: async () => ({ inbox: { up } }) },
    }).migrateToLatest();
    assert.ifError(error);
    await assertInstalled("kysely");
});

test("Drizzle runs the script", async (t) => {
    const migrationsFolder = mkdtempSync(`${tmpdir()}/migrations-`);
    t.after(() => rmSync(migrationsFolder, { recursive: true }));
    mkdirSync(`${migrationsFolder}/meta`);
    writeFileSync(`${migrationsFolder}/meta/_journal.json`, JSON.stringify({ entries: [{ tag: "outbox", when: 1 }] }));
    writeFileSync(`${migrationsFolder}/outbox.sql`, outboxSql("messages", { version }));
    await migrate(drizzle(pool), { migrationsFolder });
    await assertInstalled("messages");
});

test("a schema can have any name", async () => {
    const schema = `My "ü😀" '\\ $1 $& $outbox_script$`;
    await pool.query(outboxSql(schema, { version }));
    await assertInstalled(schema);
    assert.match(
        await new Outbox(drizzleAdapter(drizzle(pool)), { schema }).enqueueWithoutTransaction(message),
        /^\d+$/,
    );
});

test("a name that PostgreSQL would cut is refused", () => {
    assert.throws(() => outboxSql("é".repeat(32), { version }), /1 to 63 bytes/);
});

test("a missing schema is named until it exists", async () => {
    const outbox = new Outbox(pgAdapter(pool), { schema: "later" });
    await assert.rejects(
        outbox.enqueueWithoutTransaction(message),
        /OutdatedSchemaError: schema "later" has no outbox/,
    );
    await pool.query(outboxSql("later", { version }));
    await outbox.enqueueWithoutTransaction(message);
});

const installedVersion = async () =>
    (await pool.query("SELECT max(version)::int AS n FROM outbox_migrations")).rows[0].n;

test("a migration installs its version, and leaves a newer one", async () => {
    await pool.query(outboxSql("public", { version: 37 }));
    assert.equal(await installedVersion(), 37);
    await pool.query(outboxSql("public", { version: 38 }));
    assert.equal(await installedVersion(), 38);
    await pool.query(outboxSql("public", { version: 37 }));
    assert.equal(await installedVersion(), 38);
});

test("a missing or unknown version is refused", () => {
    for (const options of [{ version: 36 }, { version: 1000 }, { version: "38" }, {}, 38, undefined]) {
        assert.throws(() => inboxSql("inbox", options as never), RangeError);
    }
});

test("the startup check names a migration that satisfies it", async () => {
    const inbox = new Inbox(pgAdapter(pool), { secrets });
    const error = await inbox.checkSchema().catch(String);
    const named = /inboxSql\("inbox", { version: (\d+) }\)/.exec(error ?? "")?.[1];
    await pool.query(inboxSql("inbox", { version: Number(named) }));
    await assert.doesNotReject(inbox.checkSchema());
});

test("the startup check fails if the inbox would discard a handled type", async () => {
    await pool.query(inboxSql("inbox", { version }));
    await pool.query("INSERT INTO inbox.outbox_subscription VALUES ($1)", [Paid.type]);
    const inbox = new Inbox(pgAdapter(pool), { secrets }).on(Paid, async () => {}).ignore("Viewed");
    await assert.doesNotReject(inbox.checkSchema());

    inbox.on(Scanned, async () => {});
    await assert.rejects(inbox.checkSchema(), new RegExp(`OutdatedSchemaError: .* would discard ${Scanned.type},`));
});

test("an old schema is named", async () => {
    await pool.query(outboxSql("public", { version: 49 }));
    const outbox = new Outbox(pgAdapter(pool));
    const outdated = /OutdatedSchemaError: .* version 49, .* needs 50/;
    await assert.rejects(outbox.enqueueWithoutTransaction(message), outdated);
    await assert.rejects(outbox.checkSchema(), outdated);
});

test("the required version suffices", async () => {
    await pool.query(outboxSql("public", { version: 50 }));
    await pool.query(inboxSql("inbox", { version: 50 }));
    const outbox = new Outbox(pgAdapter(pool));
    const inbox = new Inbox(pgAdapter(pool), { secrets }).on(Paid, async (_, tx) => {
        await outbox.enqueue(tx, [message, Scanned.message("order-1", Uint8Array.of(1))]);
    });
    await inbox.checkSchema();
    await deliver(inbox, message);
    assert.equal((await pool.query("SELECT FROM outbox")).rowCount, 2);

    const event = { source: "acquirer", aggregateType: "order", aggregateId: "order-2", body: "{}" };
    assert.ok(await inbox.receive({ ...event, id: "1", type: "Paid" }));
    assert.ok(await inbox.receiveOrSkip({ ...event, id: "2", type: "Disputed" }));
});

test("CommonJS gets the same script", () => {
    const required = createRequire(import.meta.url)("ordered-outbox/migrations");
    assert.equal(required.outboxSql("public", { version }), outboxSql("public", { version }));
});
