/**
 * The adapter for Kysely.
 *
 * @module ordered-outbox/kysely
 */
import { CompiledQuery, type Kysely, type Transaction } from "kysely";
import type { Adapter, Guard } from "../adapter.js";
import { expectWrites, guardCalls } from "./shared.js";

/** `tx` is a `Transaction`, from `db.transaction()` or `db.startTransaction()`. */
export function kyselyAdapter<DB>(db: Kysely<DB>): Adapter<Transaction<DB>> {
    if (db?.isTransaction !== false) throw new TypeError("kyselyAdapter needs the Kysely instance, not a transaction");
    return {
        query: async (tx, text, parameters) =>
            (await (tx ?? db).executeQuery<object>(CompiledQuery.raw(text, parameters))).rows,
        transaction: (body) => db.transaction().execute(body),
        // The plugin covers builders that were made earlier, and the proxy covers compiled queries.
        guard: (tx, guard) =>
            guardWrites(
                tx.withPlugin({
                    transformQuery({ node }) {
                        guard.assertOpen();
                        return node;
                    },
                    transformResult: async ({ result }) => result,
                }),
                guard,
            ),
    };
}

/** `with`, `withSchema` and their kin return an object that can start a write too. */
function guardWrites<T extends object>(creator: T, guard: Guard): T {
    const expect = expectWrites(guard, /^(insertInto|updateTable|deleteFrom|mergeInto)$/);
    return guardCalls(creator, guard, (name, result, args) =>
        name.startsWith("with") ? guardWrites(result as object, guard) : expect(name, result, args),
    );
}
