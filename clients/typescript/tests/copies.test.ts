import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import * as esm from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import { deliver } from "ordered-outbox/testing";
import { migratedDatabase, newId, Paid, paidRequest, post, secrets } from "./support.js";

const cjs: typeof esm = createRequire(import.meta.url)("ordered-outbox");
const { pool, drop } = await migratedDatabase();
after(drop);
const adapter = pgAdapter(pool);
const newInbox = () => new esm.Inbox(adapter, { secrets, onError() {} });

test("errors from CommonJS get their responses", async () => {
    const errors = {
        permanent: new cjs.PermanentError("no"),
        invalid: new cjs.InvalidPayloadError("no"),
        deferred: new cjs.DeferError("no", { delayMs: 1 }),
    };
    for (const [failure, error] of Object.entries(errors)) {
        const inbox = newInbox().on(Paid, () => Promise.reject(error));
        assert.equal((await post(inbox, await paidRequest(pool))).headers["outbox-failure"], failure);
    }
});

test("instanceof treats both copies alike", () => {
    const classesOf = (copy: typeof esm) =>
        Object.keys(esm)
            .filter((name) => name.endsWith("Error"))
            .map((name): typeof esm.DeferError => Reflect.get(copy, name));
    const matches = (copy: typeof esm) =>
        classesOf(copy).map((Type) => classesOf(esm).map((Other) => new Type("no", { delayMs: 1 }) instanceof Other));
    assert.deepEqual(matches(cjs), matches(esm));
});

test("a subclass matches only its own instances", () => {
    class Closed extends esm.PermanentError {}
    assert.ok(new Closed() instanceof Closed && new Closed() instanceof cjs.PermanentError);
    assert.ok(!(new esm.PermanentError() instanceof Closed));
});

test("a handler's trace reaches an outbox from CommonJS", async () => {
    const [id, traceparent] = [newId(), `00-${"a".repeat(32)}-${"b".repeat(16)}-01`];
    const inbox = newInbox().on(Paid, (_, tx) => new cjs.Outbox(adapter).enqueue(tx, Paid.message(id, { cents: 1 })));
    await deliver(inbox, Paid.message(newId(), { cents: 1 }, { headers: { traceparent } }));
    const { rows } = await pool.query("SELECT headers FROM outbox WHERE aggregate_id = $1", [id]);
    assert.equal(rows[0].headers.traceparent, traceparent);
});
