import { postgresAdapter } from "ordered-outbox/postgres";
import postgres from "postgres";
import { type Driver, POOL_SIZE } from "../driver.js";

export function connect(url: string, open = postgres): Driver<postgres.TransactionSql> {
    const sql = open(url, { max: POOL_SIZE });
    // Not in place, so that the type of `tx` is inferred from `sql` alone.
    const adapter = postgresAdapter(sql);
    return {
        adapter,
        outside: sql,
        transaction: <T>(body: (tx: postgres.TransactionSql) => Promise<T>) => sql.begin(body) as Promise<T>,
        execute: (tx, statement) => tx.unsafe(statement),
        book: (tx, entry) => tx`INSERT INTO ledger ${tx(entry)}`,
        // Without a timeout, version 3 waits for ever for a connection that it has lost.
        close: () => sql.end({ timeout: 1 }),
    };
}
