import { drizzle } from "drizzle-orm/postgres-js";
import { drizzleAdapter } from "ordered-outbox/drizzle";
import postgres from "postgres";
import { type Driver, POOL_SIZE } from "../driver.js";
import { ledger } from "./drizzle.js";

export function connect(url: string) {
    const db = drizzle({ client: postgres(url, { max: POOL_SIZE }) });
    const adapter = drizzleAdapter(db);
    const driver: Driver<Parameters<typeof adapter.guard>[0]> = {
        adapter,
        outside: db,
        transaction: (body) => db.transaction(body),
        execute: (tx, statement) => tx.execute(statement),
        book: (tx, entry) => tx.insert(ledger).values(entry),
        // Without a timeout, version 3 waits for ever for a connection that it has lost.
        close: () => db.$client.end({ timeout: 1 }),
    };
    return driver;
}
