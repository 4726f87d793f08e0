import { type Adapter, Session } from "../adapter.js";

/** Turns an adapter's transactions into savepoints of the test's. */
export class Savepoints<Tx> {
    readonly adapter: Adapter<Tx>;
    /** After a timeout, the rollback ends later than the request. */
    settled: Promise<unknown> | undefined;

    constructor(adapter: Adapter<Tx>, tx: Tx) {
        this.adapter = withTransactions(adapter, (body) => {
            const running = keepingTimeouts(new Session(adapter, tx), () => savepoint(adapter, tx, body));
            this.settled = Promise.allSettled([running]);
            return running;
        });
    }
}

/** An adapter whose transactions are rolled back, even if their body succeeds. */
export function rollingBack<Tx>(adapter: Adapter<Tx>): Adapter<Tx> {
    return withTransactions(adapter, async <T>(body: (tx: Tx) => Promise<T>, timeoutMs: number) => {
        const rollback = new Error("rollback");
        let result: T | undefined;
        try {
            await adapter.transaction(async (tx) => {
                result = await body(tx);
                throw rollback;
            }, timeoutMs);
        } catch (error) {
            if (error !== rollback) throw error;
        }
        return result as T;
    });
}

function withTransactions<Tx>(adapter: Adapter<Tx>, transaction: Adapter<Tx>["transaction"]): Adapter<Tx> {
    return { query: adapter.query.bind(adapter), guard: adapter.guard.bind(adapter), transaction };
}

async function savepoint<Tx, T>(adapter: Adapter<Tx>, tx: Tx, body: (tx: Tx) => Promise<T>): Promise<T> {
    if (adapter.savepoint) return adapter.savepoint(tx, body);
    await adapter.query(tx, "SAVEPOINT outbox_deliver", []);
    try {
        return await body(tx);
    } catch (error) {
        await adapter.query(tx, "ROLLBACK TO outbox_deliver", []);
        throw error;
    } finally {
        await adapter.query(tx, "RELEASE outbox_deliver", []);
    }
}

/** A rollback restores the settings, but a released savepoint leaves them to the test's transaction. */
async function keepingTimeouts<Tx, T>(session: Session<Tx>, body: () => Promise<T>): Promise<T> {
    const before = await session.row(
        "SELECT current_setting('statement_timeout') AS busy, current_setting('idle_in_transaction_session_timeout') AS idle",
    );
    const result = await body();
    await session.row(
        `SELECT set_config('statement_timeout', $1::text, true) AS busy,
       set_config('idle_in_transaction_session_timeout', $2::text, true) AS idle`,
        ...before,
    );
    return result;
}
