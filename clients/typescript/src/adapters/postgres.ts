/**
 * The adapter for postgres.js.
 *
 * @module ordered-outbox/postgres
 */
import type { Adapter, Guard } from "../adapter.js";
import { type AfterCall, guardCalls, whileConnected } from "./shared.js";

/** What the adapter uses of `postgres.Sql`. Version 4 has no types that CommonJS could import. */
export interface PostgresSql<Tx> {
    unsafe(text: string, parameters: string[], options: { prepare: boolean }): PromiseLike<readonly object[]>;
    begin(options: string, body: (tx: Tx) => unknown): Promise<unknown>;
}

/** What the adapter uses of `postgres.TransactionSql`. */
export interface PostgresTransaction extends Pick<PostgresSql<never>, "unsafe"> {
    savepoint(name: string, body: (tx: this) => unknown): Promise<unknown>;
}

/** `tx` is what `sql.begin` passes to its callback. */
export function postgresAdapter<Tx extends PostgresTransaction>(sql: PostgresSql<Tx>): Adapter<Tx> {
    if (typeof sql !== "function" || !("reserve" in sql)) {
        throw new TypeError(
            "postgresAdapter needs the result of postgres(), not a transaction or a reserved connection",
        );
    }
    const pool: PostgresSql<Tx> = sql;
    return {
        // The pool's own `prepare: false` overrules this one.
        query: async (tx, text, parameters) => await (tx ?? pool).unsafe(text, parameters, { prepare: true }),
        guard: (tx, guard) => guardCalls(tx, guard, expectWrites(guard)),
        transaction: (body) => whileConnected((callback) => pool.begin("", callback), body),
        savepoint: <T>(tx: Tx, body: (tx: Tx) => Promise<T>) => tx.savepoint("outbox", body) as Promise<T>,
    };
}

/** A query is sent when it is awaited, unless it is a fragment of another. */
function expectWrites(guard: Guard): AfterCall {
    const fragments = new Set<unknown>();
    return (_name, result, args) => {
        for (const argument of args.flat(2)) if (argument instanceof Promise) fragments.add(argument);
        const query = result as { strings?: string[]; executed?: boolean } | undefined;
        if (/^\s*(insert|update|delete|merge)\b/i.test(query?.strings?.[0] ?? "")) {
            guard.expectWrite(() => query?.executed !== false || fragments.has(query));
        }
        return result;
    };
}
