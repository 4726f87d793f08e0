import { setImmediate } from "node:timers/promises";
import { type Adapter, Session, type Shortcuts, type Statement } from "./adapter.js";
import { databaseError, describe, isConnectionLost, isReadOnly, waitIfClosing } from "./database-error.js";
import type { Deadline } from "./deadline.js";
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
import type { Schema } from "./schema.js";

/** The reply, and the error behind it. */
export interface Outcome {
    readonly reply: Reply;
    readonly error?: unknown;
}

/** Lets this process roll back before PostgreSQL closes an idle transaction's connection. */
const GRACE_MS = 1000;

const CHECK_THE_POOL = "check the database, and the size of the pool";

const ENDED_BY_HANDLER = "the handler ended the transaction itself: return to commit, or throw to roll back";

/** Fails in any transaction but $1. Plain SQL cannot raise an error, but a failed cast quotes its input. */
const REQUIRE_TRANSACTION = `SELECT (CASE pg_current_xact_id()::text WHEN $1 THEN '1' ELSE '${ENDED_BY_HANDLER}' END)::int`;

/** A copy, so that fake timers in an application's tests cannot stop a commit. */
const nextTurn = setImmediate;

type Recorded = [isNew: string, transactionId: string, ...limits: string[]];

/** An outage is no fault of the message. */
type FailureKind = "no-connection" | "outage" | "other";

/** One message's transaction: `outbox_apply`, the handler, and the commit. */
export class Attempt<Tx> {
    #phase: "connecting" | "recording" | "handling" | "committing" = "connecting";
    /** The first failure. A rollback on a broken connection fails too, and would hide it. */
    #failure: { error: unknown; kind: FailureKind } | undefined;
    #mayUseTx = false;
    #usedTxLate = false;
    readonly #startedAt = performance.now();
    /** When the transaction had begun. A pooler such as PgBouncer assigns its connection only then. */
    #connectedAt: number | undefined;
    readonly #shortcuts: Shortcuts = {
        firstStatement: () => (this.schema.isChecked ? this.#firstStatement() : undefined),
    };

    constructor(
        readonly adapter: Adapter<Tx>,
        readonly schema: Schema,
        readonly deadline: Deadline,
        readonly key: string,
        readonly handle: (tx: Tx) => Promise<void>,
    ) {}

    /** Calls the handler unless the message was applied before. Never throws. */
    async run(): Promise<Outcome> {
        const expired = new Promise<never>((_, reject) => {
            this.deadline.onExpiry = () => reject(this.#expire());
        });
        try {
            // The inner race starts the rollback. The outer one responds without waiting for it.
            const body = (tx: Tx) => Promise.race([expired, this.#inTransaction(tx)]);
            body.shortcuts = this.#shortcuts;
            await Promise.race([expired, this.adapter.transaction(body, this.deadline.timeoutMs + GRACE_MS)]);
            return { reply: APPLIED };
        } catch (last) {
            const explained = this.#shortcuts.lastStatement ? explainCheck(last) : last;
            const { error, kind } = this.#fail(explained, this.#kindOfAdapterError(last));
            return { reply: this.#reply(error, kind), error };
        } finally {
            this.#mayUseTx = false;
            this.deadline.onExpiry = undefined;
        }
    }

    async #inTransaction(tx: Tx): Promise<void> {
        this.#connectedAt = performance.now();
        this.#assertAlive();
        const session = new Session(
            this.adapter,
            this.adapter.guard(tx, { assertOpen: () => this.#assertAlive(), expectWrite() {} }),
        );
        try {
            const [isNew, transactionId] = await this.#record(session);
            if (isNew === "true") {
                await this.#call(tx);
                await this.#assertIntact(session, transactionId);
            }
            this.#assertAlive();
            this.#phase = "committing";
        } catch (error) {
            if (this.#isRefusedAsReadOnly(error)) {
                this.#fail(error, "outage");
                await new Session(this.adapter, tx).disconnect(this.deadline.remainingMs());
                throw error;
            }
            await waitIfClosing(error, this.deadline.remainingMs());
            // The error alone cannot tell: the handler may have lost a connection to something else.
            const isOutage = !isVerdict(error) && (await session.rows("SELECT 1").then(() => false, isConnectionLost));
            this.#fail(error, isOutage ? "outage" : "other");
            throw error;
        }
    }

    async #record(session: Session<Tx>): Promise<Recorded> {
        this.#phase = "recording";
        if (this.#shortcuts.firstRow) return Object.values(this.#shortcuts.firstRow) as Recorded;
        await this.schema.check(session);
        return session.row(...this.#firstStatement());
    }

    /** Records the message, and limits the transaction. */
    #firstStatement(): Statement {
        this.#assertAlive();
        this.#phase = "recording";
        const remainingMs = Math.max(1, this.deadline.remainingMs());
        return [
            `SELECT ${this.schema.identifier}.outbox_apply($1::text)::text AS fresh, pg_current_xact_id()::text AS id,
       set_config('statement_timeout', $2::text, true) AS busy,
       set_config('idle_in_transaction_session_timeout', $3::text, true) AS idle`,
            this.key,
            String(remainingMs),
            String(remainingMs + GRACE_MS),
        ];
    }

    async #call(tx: Tx): Promise<void> {
        this.#assertAlive();
        this.#phase = "handling";
        this.#mayUseTx = true;
        const writes: (() => boolean)[] = [];
        const guarded = this.adapter.guard(tx, {
            assertOpen: () => this.#assertUsable(),
            expectWrite: (hasRun) => writes.push(hasRun),
        });
        try {
            await this.handle(guarded);
        } finally {
            this.#mayUseTx = false;
        }
        this.#usedTxLate ||= hasPendingCall(guarded as object);
        if (!writes.every((hasRun) => hasRun())) {
            throw new OutboxError("the handler built a write that never ran: add the missing await or execute()");
        }
    }

    /** COMMIT reports success after a swallowed error, and after the transaction has ended. */
    async #assertIntact(session: Session<Tx>, transactionId: string): Promise<void> {
        if (await this.#canCheckWithCommit()) {
            this.#shortcuts.lastStatement = [REQUIRE_TRANSACTION, transactionId];
            return;
        }
        const currentId = await session.transactionId().catch((error) => Promise.reject(explainCheck(error)));
        if (currentId !== transactionId) throw new OutboxError(ENDED_BY_HANDLER);
        if (this.#usedTxLate) {
            throw new OutboxError("the handler returned while it was still using tx: add the missing await");
        }
    }

    /** Work that the handler did not await must get the chance to use `tx`, and so to prevent the commit. */
    async #canCheckWithCommit(): Promise<boolean> {
        if (!this.#shortcuts.isIdle?.()) return false;
        await nextTurn();
        return !this.#usedTxLate;
    }

    #assertUsable(): void {
        if (!this.#mayUseTx) {
            this.#usedTxLate = true;
            throw new NoTransactionError("tx was used after its handler had returned or timed out: await every call");
        }
        this.#assertAlive();
    }

    #assertAlive(): void {
        if (this.#failure) throw this.#failure.error;
        if (this.deadline.remainingMs() <= 0) throw this.#expire();
    }

    #fail(error: unknown, kind: FailureKind) {
        this.#failure ??= { error, kind };
        return this.#failure;
    }

    #isRefusedAsReadOnly(error: unknown): boolean {
        return this.#phase === "recording" && isReadOnly(error);
    }

    /** Classifies a failure to begin or to commit. */
    #kindOfAdapterError(error: unknown): FailureKind {
        if (this.#isRefusedAsReadOnly(error)) return "outage";
        if (this.#phase !== "connecting" && !isConnectionLost(error)) return "other";
        return this.#connectedAt === undefined ? "no-connection" : "outage";
    }

    #expire(): unknown {
        const [kind, message] = this.#explainTimeout();
        return this.#fail(Object.assign(new OutboxError(message), { name: "TimeoutError" }), kind).error;
    }

    #explainTimeout(): [kind: FailureKind, message: string] {
        const { timeoutMs } = this.deadline;
        const limit = `within ${timeoutMs} ms`;
        if (this.#connectedAt === undefined) {
            return ["no-connection", `no database connection ${limit}: ${CHECK_THE_POOL}`];
        }
        if (this.#phase === "committing") {
            return ["outage", `the commit was not confirmed ${limit}: a retry will find out whether it succeeded`];
        }
        const waitedMs = Math.round(this.#connectedAt - this.#startedAt);
        if (waitedMs > timeoutMs / 2) {
            const wait = `the wait for a database connection took ${waitedMs} of ${timeoutMs} ms`;
            return ["no-connection", `${wait}: ${CHECK_THE_POOL}`];
        }
        return ["other", `the handler did not finish ${limit}: shorten it, or raise timeoutMs`];
    }

    #reply(error: unknown, kind: FailureKind): Reply {
        if (error instanceof InvalidPayloadError) return failure(422, error.message, { "outbox-failure": "invalid" });
        if (error instanceof PermanentError) return failure(422, error.message, { "outbox-failure": "permanent" });
        if (error instanceof DeferError) {
            const seconds = String(Math.max(1, Math.ceil(error.delayMs / 1000)));
            return failure(409, error.message, { "outbox-failure": "deferred", "retry-after": seconds });
        }
        if (kind === "no-connection") {
            const cause = describe(error);
            const body = cause.endsWith(CHECK_THE_POOL) ? cause : `${cause}; no database connection: ${CHECK_THE_POOL}`;
            return failure(503, body, { "outbox-failure": "no-connection" });
        }
        if (kind === "outage" || error instanceof OutdatedSchemaError) return failure(503, describe(error));
        const waitsForEarlierRequest = this.#phase === "recording" && databaseError(error)?.sqlstate === "55P03";
        return failure(waitsForEarlierRequest ? 409 : 500, describe(error));
    }
}

function isVerdict(error: unknown): boolean {
    return error instanceof PermanentError || error instanceof DeferError;
}

/** Explains why the check after a handler has failed. Returns any other error unchanged. */
function explainCheck(error: unknown): unknown {
    const { sqlstate, message } = databaseError(error) ?? {};
    if (message?.includes(ENDED_BY_HANDLER)) return new OutboxError(ENDED_BY_HANDLER);
    if (sqlstate !== "25P02") return error;
    return new OutboxError(
        "the handler caught a database error, which ends the transaction: rethrow it, or use a savepoint",
    );
}
