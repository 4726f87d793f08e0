import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Inbox, Outbox } from "ordered-outbox";
import { outboxSql } from "ordered-outbox/migrations";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver, enqueuedBy, withRollback } from "ordered-outbox/testing";
import { emptyDatabase, Paid, secrets, version } from "./support.js";

const { pool, drop } = await emptyDatabase();
after(drop);
await pool.query(outboxSql("public", { version }));
await pool.query("SELECT outbox_require_apply_for('order')");
const adapter = pgAdapter(pool);
const outbox = new Outbox(adapter);
const newInbox = (schema = "public") => new Inbox(adapter, { secrets, schema });
const enqueuing = newInbox().on(Paid, (_, tx) => outbox.enqueue(tx, effect));
const ordered = Paid.message("order-1", { cents: 1 });
const unordered = Paid.message("order-1", { cents: 1 }, { unordered: true });
const effect = Paid.message("order-1", { cents: 2 });

for (const [name, event] of Object.entries({ ordered, unordered })) {
    test(`only the effect of an ${name} event counts as enqueued`, () =>
        withRollback(adapter, async (tx) => {
            assert.deepEqual(await enqueuedBy(outbox, () => deliver(enqueuing, event, tx), tx), [effect]);
        }));
}

test("only the effect of a committed delivery counts as enqueued", async () => {
    assert.deepEqual(await enqueuedBy(outbox, () => deliver(enqueuing, ordered)), [effect]);
});

test("the rollback check finds a message outside the transaction", () =>
    withRollback(adapter, async (tx) => {
        const inbox = newInbox().on(Paid, () => outbox.enqueueWithoutTransaction(effect));
        await assert.rejects(deliver(inbox, ordered, tx), /wrote to public.outbox outside/);
    }));

test("an old schema needs the outbox's migration", () =>
    withRollback(adapter, async (tx) => {
        await tx.query("ALTER TABLE outbox_migrations ALTER version SET DEFAULT 30");
        await assert.rejects(deliver(newInbox(), ordered, tx), /runs outboxSql\("public"/);
    }));

test("an empty schema may be the outbox's", async () => {
    await assert.rejects(deliver(newInbox("absent"), ordered), /install only the outbox/);
});
