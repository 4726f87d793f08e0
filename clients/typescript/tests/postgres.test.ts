import assert from "node:assert/strict";
import { after, test } from "node:test";
import { drizzle } from "drizzle-orm/postgres-js";
import { type Adapter, Inbox } from "ordered-outbox";
import { drizzleAdapter } from "ordered-outbox/drizzle";
import { postgresAdapter } from "ordered-outbox/postgres";
import postgres from "postgres";
import postgres3 from "postgres3";
import { migratedDatabase, newId, Paid, paidRequest, post, secrets } from "./support.js";

const { url, pool, drop } = await migratedDatabase();
after(drop);

const versions = { "postgres.js 3": postgres3 as unknown as typeof postgres, "postgres.js 4": postgres };
const adapters: Record<string, (sql: postgres.Sql) => Adapter<unknown>> = {
    directly: (sql) => postgresAdapter(sql),
    "under Drizzle": (client) => drizzleAdapter(drizzle({ client })),
};

for (const [version, connect] of Object.entries(versions)) {
    for (const [use, adapterOf] of Object.entries(adapters)) {
        test(`with ${version} ${use}, a handler's COMMIT does not end the next transaction`, async (t) => {
            const sql = connect(url, { max: 1, onnotice() {} });
            t.after(() => sql.end());
            const [adapter, id, responded] = [adapterOf(sql), newId(), Promise.withResolvers<void>()];
            let next: Promise<unknown> | undefined;
            const inbox = new Inbox(adapter, { secrets, onError() {} }).on(Paid, async (_, tx) => {
                await adapter.query(tx, "COMMIT", []);
                next = sql.begin(async (other) => {
                    await responded.promise;
                    await other`INSERT INTO ledger (aggregate_id) VALUES (${id})`;
                    throw new Error("undo");
                });
            });
            const { body } = await post(inbox, await paidRequest(pool));
            responded.resolve();
            await assert.rejects(Promise.resolve(next), /undo/);
            assert.equal((await pool.query("SELECT FROM ledger WHERE aggregate_id = $1", [id])).rowCount, 0);
            assert.match(body, /ended the transaction itself/);
        });
    }
}
