/**
 * The adapter for Drizzle, on node-postgres or postgres.js.
 *
 * @module ordered-outbox/drizzle
 */
import { type SQL, sql } from "drizzle-orm";
import type { Adapter, Guard } from "../adapter.js";
import { expectWrites, guardCalls, guardSavepoint, surviveDisconnect, whileConnected } from "./shared.js";

/** What the adapter uses of a Drizzle database or transaction. */
export interface DrizzleLike<Tx> {
    execute(query: SQL): PromiseLike<unknown>;
    transaction<T>(body: (tx: Tx) => Promise<T>): Promise<T>;
}

/** Drizzle has no public way to reach a transaction's connection. */
interface Internals {
    constructor: new (dialect: unknown, session: unknown, schema: unknown, nestedIndex: number) => unknown;
    dialect: unknown;
    session: { client: Parameters<typeof surviveDisconnect>[0] };
    schema: unknown;
    /** Drizzle 1 has relations in place of the schema. */
    _: { relations?: unknown };
    nestedIndex: number;
}

/** `tx` is what `db.transaction` passes to its callback. */
export function drizzleAdapter<Tx extends DrizzleLike<Tx>>(db: DrizzleLike<Tx> & { $client: object }): Adapter<Tx> {
    const isPg = "totalCount" in Object(db?.$client);
    if (!isPg && !("reserve" in Object(db?.$client))) {
        throw new TypeError(
            "drizzleAdapter needs a database on a pg Pool or on postgres.js, not a Client or transaction",
        );
    }
    return {
        async query(tx, text, parameters) {
            const parts = parameters.length > 0 ? text.split(/\$(\d+)/) : [text];
            const chunks = parts.map((part, i) => (i % 2 ? sql.param(parameters[Number(part) - 1]) : sql.raw(part)));
            const result = await (tx ?? db).execute(sql.join(chunks));
            return isPg ? (result as { rows: object[] }).rows : (result as object[]);
        },
        transaction(body) {
            const clientOf = (tx: Tx) => (tx as unknown as Internals).session.client;
            if (!isPg) return whileConnected((callback) => db.transaction(callback), body, clientOf);
            return db.transaction((tx) => {
                surviveDisconnect(clientOf(tx));
                return body(tx);
            });
        },
        savepoint: (tx, body) => tx.transaction(body),
        // An ended transaction would go on using its connection, which another request may have by then.
        guard(tx, guard) {
            const { constructor: Transaction, dialect, session, schema, _, nestedIndex } = tx as unknown as Internals;
            const guarded = Object.create(session, { client: { value: guardCalls(session.client, guard) } });
            const copy = new Transaction(dialect, guarded, _.relations ?? schema, nestedIndex) as Tx;
            return guardWrites(copy, guard);
        },
    };
}

/** A savepoint's handle and the result of `with` can start a write too. */
function guardWrites<Tx extends DrizzleLike<Tx>>(tx: Tx, guard: Guard): Tx {
    const expect = expectWrites(guard, /^(insert|update|delete|execute)$/);
    const guarded = guardCalls(tx, guard, (name, result, args) =>
        name === "with" ? guardCalls(result as object, guard, expect) : expect(name, result, args),
    );
    const transaction = (body: (tx: Tx) => unknown) => guarded.transaction(guardSavepoint(body, guard, guardWrites));
    return new Proxy(guarded, {
        get: (object, name) => (name === "transaction" ? transaction : Reflect.get(object, name)),
    });
}
