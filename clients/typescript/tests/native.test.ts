import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Inbox } from "ordered-outbox";
import { pgAdapter } from "ordered-outbox/pg";
import pg from "pg";
import { migratedDatabase, Paid, paidRequest, post, secrets } from "./support.js";

const { url, pool, drop } = await migratedDatabase();
after(drop);

async function sendTwice(through: pg.Pool): Promise<number[]> {
    const inbox = new Inbox(pgAdapter(through), { secrets }).on(Paid, (_, tx) => tx.query("SELECT 1"));
    const send = async () => (await post(inbox, await paidRequest(pool))).status;
    return [await send(), await send()];
}

test("a client needs only the members that pg.native has too", async () => {
    const members = new Set<unknown>(["query", "release", "on", "listeners"]);
    const connect = async () =>
        new Proxy(await pool.connect(), {
            get: (client, name) => (members.has(name) ? Reflect.get(client, name).bind(client) : undefined),
        });
    assert.deepEqual(await sendTwice({ totalCount: 0, connect } as pg.Pool), [204, 204]);
});

// pg-native needs a compiler, so only scripts/check-versions installs it.
for (const pipeline of [false, true]) {
    test(`pg.native handles requests with pipeline: ${pipeline}`, { skip: !pg.native }, async (t) => {
        const native = new (pg.native as typeof pg).Pool({ connectionString: url, pipeline } as pg.PoolConfig);
        t.after(() => native.end());
        assert.deepEqual(await sendTwice(native), [204, 204]);
    });
}
