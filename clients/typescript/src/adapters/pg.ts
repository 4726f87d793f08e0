/**
 * The adapter for node-postgres.
 *
 * @module ordered-outbox/pg
 */
import type { ClientBase, Pool, QueryResult } from "pg";
import type { Adapter, Opening } from "../adapter.js";
import { NoTransactionError } from "../errors.js";
import { guardCalls, surviveDisconnect } from "./shared.js";

/** `tx` is a client on which `BEGIN` has run. */
export function pgAdapter(pool: Pool): Adapter<ClientBase> {
    if (typeof pool?.totalCount !== "number") {
        throw new TypeError("pgAdapter needs a Pool: on a single Client, requests would share a transaction");
    }
    return {
        async query(tx, text, parameters) {
            // After `pool.query("BEGIN")`, a pool passes for a transaction, which any request may end.
            if (tx && "totalCount" in tx) {
                throw new NoTransactionError(
                    "a Pool is no transaction: pass a client from pool.connect(), after BEGIN",
                );
            }
            return (await (tx ?? pool).query(text, parameters)).rows;
        },
        guard: guardCalls,
        async transaction(body) {
            const client = await pool.connect();
            surviveDisconnect(client);
            let isBroken = false;
            try {
                await begin(client, (body as { opening?: Opening }).opening);
                const result = await body(client);
                const { command } = await client.query("COMMIT");
                if (command !== "COMMIT") throw new Error("the transaction was rolled back after a caught error");
                return result;
            } catch (error) {
                await client.query("ROLLBACK").catch(() => {
                    isBroken = true;
                });
                throw error;
            } finally {
                client.release(isBroken);
            }
        },
    };
}

/** Only a simple query can have two statements, and it takes no parameters. */
async function begin(client: ClientBase, opening: Opening | undefined): Promise<void> {
    if (!opening || !isIdle(client)) return void (await client.query("BEGIN"));
    const [text, ...parameters] = opening.statement();
    const statement = text.replace(/\$(\d+)/g, (_, place) => client.escapeLiteral(parameters[place - 1] as string));
    const [, { rows }] = (await client.query(`BEGIN; ${statement}`)) as unknown as [QueryResult, QueryResult];
    opening.row = rows[0];
}

/** Never true for a client of `pg.native`, which cannot escape a literal, or pipeline two statements. */
function isIdle(client: ClientBase): boolean {
    return (client as { readyForQuery?: boolean }).readyForQuery === true;
}
