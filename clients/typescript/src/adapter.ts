import { waitIfClosing } from "./database-error.js";

/**
 * Connects the package to a driver or ORM whose transactions have the type `Tx`. Get one from a
 * subpath such as `ordered-outbox/pg`.
 */
export interface Adapter<Tx> {
    /** Runs a statement with `$1` placeholders in `tx`, or else on the pool. Every column is text. */
    query(tx: Tx | undefined, text: string, parameters: string[]): Promise<readonly object[]>;

    /** Runs `body` in a new transaction on a connection of its own. Commits unless `body` throws. */
    transaction<T>(body: (tx: Tx) => Promise<T>, timeoutMs: number): Promise<T>;

    /** Runs `body` in a savepoint. Needed only if the driver must know of savepoints. */
    savepoint?<T>(tx: Tx, body: (tx: Tx) => Promise<T>): Promise<T>;

    /** A view of `tx` that reports to `guard`. */
    guard(tx: Tx, guard: Guard): Tx;
}

export type Statement = [text: string, ...parameters: string[]];

/**
 * Lets an adapter send the inbox's statements with `BEGIN` and `COMMIT`, which saves two round trips. It
 * is a member of `body`, so an application that wraps `body` to run statements of its own turns it off.
 */
export interface Shortcuts {
    /** The statement that may follow `BEGIN`. Call it once there is a connection. */
    firstStatement(): Statement | undefined;
    /** The result of the first statement, set by an adapter that has run it. */
    firstRow?: object;
    /** Whether no statement is running, set by an adapter that promises to run `lastStatement`. */
    isIdle?: () => boolean;
    /** The statement that must precede `COMMIT` and succeed, set by `body`. */
    lastStatement?: Statement;
}

/** How the inbox watches a handler's use of its transaction. */
export interface Guard {
    /** Call it before each statement. It throws once the handler has returned or timed out. */
    assertOpen(): void;
    /** Call it for a write that runs only when awaited. The request fails if it never does. */
    expectWrite(hasRun: () => boolean): void;
}

/** Runs statements in one transaction, or on the pool. */
export class Session<Tx> {
    constructor(
        readonly adapter: Adapter<Tx>,
        readonly tx: Tx | undefined,
    ) {}

    /** Returns columns by position, because drivers can be set up to rename them. */
    async rows<Row extends string[]>(text: string, ...parameters: string[]): Promise<Row[]> {
        const rows = await this.adapter.query(this.tx, text, parameters);
        return rows.map((row) => Object.values(row) as Row);
    }

    /** For a statement that always returns one row. */
    async row<Row extends string[]>(text: string, ...parameters: string[]): Promise<Row> {
        const [row] = await this.rows<Row>(text, ...parameters);
        if (!row) throw new Error("the adapter returned no row");
        return row;
    }

    /**
     * Ends the connection of a failed transaction, so that its pool opens another. After a switchover, a pool
     * would keep its connections to a standby. Most ORMs hide the connection, so PostgreSQL has to end it.
     */
    async disconnect(remainingMs: number): Promise<void> {
        try {
            // Outside a transaction, a pooler such as PgBouncer could choose another connection.
            await this.rows("ROLLBACK AND CHAIN");
            // Only the login's own role may end its session.
            await this.rows("SET LOCAL ROLE NONE");
            await this.rows("SELECT pg_terminate_backend(pg_backend_pid())::text AS ended");
        } catch (error) {
            // This is how the driver reports the end.
            await waitIfClosing(error, remainingMs);
        }
    }

    /** In autocommit mode, each call returns another id. */
    async transactionId(): Promise<string> {
        const [id] = await this.row<[string]>("SELECT pg_current_xact_id()::text AS id");
        return id;
    }
}
