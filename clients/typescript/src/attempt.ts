import { type Adapter, Session } from "./adapter.js";
import { databaseError, describe, isConnectionLost } from "./database-error.js";
import {
    DeferError,
    InvalidPayloadError,
    NoTransactionError,
    OutboxError,
    OutdatedSchemaError,
    PermanentError,
} from "./errors.js";
import { APPLIED, failure, type Reply } from "./http.js";
import { hasPendingCall } from "./pending.js";
import { NEEDED_VERSION, type Schema } from "./schema.js";

/** The reply, and the error behind it. */
export interface Outcome {
    readonly reply: Reply;
    readonly error?: unknown;
}

/** Lets this process roll back before PostgreSQL closes an idle transaction's connection. */
const GRACE_MS = 1000;

/** One request's transaction: `outbox_apply`, the handler, and the commit, within a time limit. */
export class Attempt<Tx> {
    readonly #deadline: number;
    #phase: "connecting" | "recording" | "handling" | "committing" = "connecting";
    /** The first failure. A rollback on a broken connection fails too, and would hide it. */
    #failure: { error: unknown; isOutage: boolean } | undefined;
    #mayUseTx = true;
    #usedTxLate = false;

    constructor(
        readonly adapter: Adapter<Tx>,
        readonly schema: Schema,
        readonly timeoutMs: number,
    ) {
        this.#deadline = performance.now() + timeoutMs;
    }

    /** Calls `handle` unless the message with this key was applied before. Never throws. */
    async run(key: string, handle: (tx: Tx) => Promise<void>): Promise<Outcome> {
        let timer: NodeJS.Timeout | undefined;
        const expired = new Promise<never>((_, reject) => {
            timer = setTimeout(() => reject(this.#expire()), this.timeoutMs);
        });
        try {
            // The inner race starts the rollback. The outer one responds without waiting for it.
            const body = (tx: Tx) => Promise.race([expired, this.#inTransaction(tx, key, handle)]);
            await Promise.race([expired, this.adapter.transaction(body, this.timeoutMs + GRACE_MS)]);
            return { reply: APPLIED };
        } catch (error) {
            this.#failure ??= { error, isOutage: this.#phase === "connecting" || isConnectionLost(error) };
            return { reply: this.#reply(this.#failure.error, this.#failure.isOutage), error: this.#failure.error };
        } finally {
            this.#mayUseTx = false;
            clearTimeout(timer);
        }
    }

    async #inTransaction(tx: Tx, key: string, handle: (tx: Tx) => Promise<void>): Promise<void> {
        this.#assertAlive();
        const session = new Session(
            this.adapter,
            this.adapter.guard(tx, { assertOpen: () => this.#assertAlive(), expectWrite() {} }),
        );
        try {
            this.#phase = "recording";
            const [isNew, transactionId] = await this.#record(session, key);
            if (isNew === "true") {
                this.#phase = "handling";
                await this.#call(handle, tx);
                await this.#assertIntact(session, transactionId);
            }
            this.#assertAlive();
            this.#phase = "committing";
        } catch (error) {
            // The error alone cannot tell: the handler may have lost a connection to something else.
            const isOutage = !isVerdict(error) && (await session.rows("SELECT 1").then(() => false, isConnectionLost));
            this.#failure ??= { error, isOutage };
            throw error;
        }
    }

    async #record(session: Session<Tx>, key: string): Promise<[isNew: string, transactionId: string, ...string[]]> {
        await this.schema.check(session, NEEDED_VERSION.handle);
        const remainingMs = Math.max(1, Math.ceil(this.#deadline - performance.now()));
        return session.row(
            `SELECT ${this.schema.identifier}.outbox_apply($1::text)::text AS fresh, pg_current_xact_id()::text AS id,
       set_config('statement_timeout', $2::text, true) AS busy,
       set_config('idle_in_transaction_session_timeout', $3::text, true) AS idle`,
            key,
            String(remainingMs),
            String(remainingMs + GRACE_MS),
        );
    }

    async #call(handle: (tx: Tx) => Promise<void>, tx: Tx): Promise<void> {
        const writes: (() => boolean)[] = [];
        const guarded = this.adapter.guard(tx, {
            assertOpen: () => this.#assertUsable(),
            expectWrite: (hasRun) => writes.push(hasRun),
        });
        try {
            await handle(guarded);
        } finally {
            this.#mayUseTx = false;
        }
        this.#usedTxLate = hasPendingCall(guarded as object);
        if (!writes.every((hasRun) => hasRun())) {
            throw new OutboxError("the handler built a write that never ran: add the missing await or execute()");
        }
    }

    /** COMMIT reports success after a swallowed error, and after the transaction has ended. */
    async #assertIntact(session: Session<Tx>, transactionId: string): Promise<void> {
        const currentId = await session.transactionId().catch((error: unknown) => {
            if (databaseError(error)?.sqlstate !== "25P02") throw error;
            throw new OutboxError(
                "the handler caught a database error, which ends the transaction: rethrow it, or use a savepoint",
            );
        });
        if (currentId !== transactionId) {
            throw new OutboxError("the handler ended the transaction itself: return to commit, or throw to roll back");
        }
        if (this.#usedTxLate)
            throw new OutboxError("the handler returned while it was still using tx: add the missing await");
    }

    #assertUsable(): void {
        if (!this.#mayUseTx) {
            this.#usedTxLate = true;
            throw new NoTransactionError("tx was used after its handler had returned or timed out: await every call");
        }
        this.#assertAlive();
    }

    /** Reads the clock, because a busy event loop delays the timer. */
    #assertAlive(): void {
        if (this.#failure) throw this.#failure.error;
        if (performance.now() >= this.#deadline) throw this.#expire();
    }

    #expire(): unknown {
        const limit = `within ${this.timeoutMs} ms`;
        const outage = {
            connecting: `no database connection ${limit}: check the database, and the size of the pool`,
            committing: `the commit was not confirmed ${limit}: a retry will find out whether it succeeded`,
            recording: undefined,
            handling: undefined,
        }[this.#phase];
        const error = new OutboxError(outage ?? `the handler did not finish ${limit}: shorten it, or raise timeoutMs`);
        error.name = "TimeoutError";
        this.#failure ??= { error, isOutage: outage !== undefined };
        return this.#failure.error;
    }

    #reply(error: unknown, isOutage: boolean): Reply {
        if (error instanceof InvalidPayloadError) return failure(422, error.message, { "outbox-failure": "invalid" });
        if (error instanceof PermanentError) return failure(422, error.message, { "outbox-failure": "permanent" });
        if (error instanceof DeferError) {
            const seconds = String(Math.max(1, Math.ceil(error.delayMs / 1000)));
            return failure(409, error.message, { "outbox-failure": "deferred", "retry-after": seconds });
        }
        if (isOutage || error instanceof OutdatedSchemaError) return failure(503, describe(error));
        const waitsForEarlierRequest = this.#phase === "recording" && databaseError(error)?.sqlstate === "55P03";
        return failure(waitsForEarlierRequest ? 409 : 500, describe(error));
    }
}

function isVerdict(error: unknown): boolean {
    return error instanceof PermanentError || error instanceof DeferError;
}
