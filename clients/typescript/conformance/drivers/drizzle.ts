import { drizzle } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import { drizzleAdapter } from "ordered-outbox/drizzle";
import { type Driver, newPool } from "../driver.js";

export const ledger = pgTable("ledger", { aggregate_id: text(), event_id: text(), value: text() });

export function connect(url: string) {
    const db = drizzle({ client: newPool(url), schema: { ledger } });
    const adapter = drizzleAdapter(db);
    const driver: Driver<Parameters<typeof adapter.guard>[0]> = {
        adapter,
        outside: db,
        transaction: (body) => db.transaction(body),
        execute: (tx, statement) => tx.execute(statement),
        book: (tx, entry) => tx.insert(ledger).values(entry),
        close: () => db.$client.end(),
    };
    return driver;
}
