import { setTimeout as sleep } from "node:timers/promises";
import { type Adapter, type Opening, Session } from "./adapter.js";
import type { Run } from "./batch.js";
import { databaseError, describe, isConnectionClosing, isConnectionLost } from "./database-error.js";
import type { Deadline } from "./deadline.js";
import type { Envelope } from "./envelope.js";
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

/** One run's transaction: `outbox_apply` and the handler for each message, and then the commit. */
export class Attempt<Tx> {
    #phase: "connecting" | "recording" | "handling" | "committing" = "connecting";
    /** The message that a failure belongs to. */
    #current: Envelope;
    /** The first failure. A rollback on a broken connection fails too, and would hide it. */
    #failure: { error: unknown; isOutage: boolean; envelope: Envelope } | undefined;
    /** The message whose handler may use its `tx` now. */
    #txOwner: Envelope | undefined;
    /** The first message whose handler has used its `tx` after it returned. */
    #lateUser: Envelope | undefined;
    #transactionId = "";
    readonly #opening: Opening = { statement: () => this.#firstStatement() };

    constructor(
        readonly adapter: Adapter<Tx>,
        readonly schema: Schema,
        readonly deadline: Deadline,
        readonly messages: Run,
        readonly handle: (envelope: Envelope, tx: Tx) => Promise<void>,
    ) {
        this.#current = messages[0];
    }

    /** Returns the outcomes of the messages that are committed, or of the one that failed. Never throws. */
    async run(): Promise<[Envelope, Outcome][]> {
        const expired = new Promise<never>((_, reject) => {
            this.deadline.onExpiry = () => reject(this.#expire());
        });
        try {
            // The inner race starts the rollback. The outer one responds without waiting for it.
            const body = (tx: Tx) => Promise.race([expired, this.#inTransaction(tx)]);
            if (this.schema.isKnownToHave(NEEDED_VERSION.handle)) body.opening = this.#opening;
            await Promise.race([expired, this.adapter.transaction(body, this.deadline.timeoutMs + GRACE_MS)]);
            const started = this.messages.slice(0, this.messages.indexOf(this.#current) + 1);
            return started.map((envelope) => [envelope, { reply: APPLIED }]);
        } catch (last) {
            const { error, isOutage, envelope } = this.#fail(
                last,
                this.#phase === "connecting" || isConnectionLost(last),
            );
            return [[envelope, { reply: this.#reply(error, isOutage), error }]];
        } finally {
            this.#txOwner = undefined;
            this.deadline.onExpiry = undefined;
        }
    }

    async #inTransaction(tx: Tx): Promise<void> {
        this.#assertAlive();
        const session = new Session(
            this.adapter,
            this.adapter.guard(tx, { assertOpen: () => this.#assertAlive(), expectWrite() {} }),
        );
        try {
            let isNew = false;
            for (const [place, envelope] of this.messages.entries()) {
                if (place > 0 && !this.deadline.allowsAnotherMessage()) break;
                isNew = await (place === 0 ? this.#recordFirst(session) : this.#recordNext(session, envelope));
                if (isNew) await this.#call(envelope, tx);
            }
            if (isNew) this.#assertIntact(await session.transactionId().catch(explainAbort));
            this.#assertAlive();
            this.#phase = "committing";
        } catch (error) {
            // On a statement for such a connection, postgres.js 3 crashes, or never uses the connection again.
            // If it was this transaction's, `run` fails and responds during the wait, and nothing is sent.
            if (isConnectionClosing(error))
                await sleep(Math.min(GRACE_MS, Math.max(1, this.deadline.remainingMs() / 2)));
            // The error alone cannot tell: the handler may have lost a connection to something else.
            const isOutage = !isVerdict(error) && (await session.rows("SELECT 1").then(() => false, isConnectionLost));
            this.#fail(error, isOutage);
            throw error;
        }
    }

    /** Returns whether the message is new. */
    async #recordFirst(session: Session<Tx>): Promise<boolean> {
        this.#phase = "recording";
        await this.schema.check(session, NEEDED_VERSION.handle);
        const { row } = this.#opening;
        const [isNew, transactionId] = row ? Object.values(row) : await session.row(...this.#firstStatement());
        this.#transactionId = transactionId;
        return isNew === "true";
    }

    /** Records the first message, and limits the transaction. */
    #firstStatement(): [text: string, ...parameters: string[]] {
        this.#assertAlive();
        this.#phase = "recording";
        this.#current = this.messages[0];
        const remainingMs = Math.max(1, this.deadline.remainingMs());
        return [
            `SELECT ${this.schema.identifier}.outbox_apply($1::text)::text AS fresh, pg_current_xact_id()::text AS id,
       set_config('statement_timeout', $2::text, true) AS busy,
       set_config('idle_in_transaction_session_timeout', $3::text, true) AS idle`,
            this.#current.key,
            String(remainingMs),
            String(remainingMs + GRACE_MS),
        ];
    }

    /** Also checks what the previous handler has left. Outside the transaction, a record would commit by itself. */
    async #recordNext(session: Session<Tx>, next: Envelope): Promise<boolean> {
        let row: [isNew: string, transactionId: string];
        try {
            row = await session.row(
                `SELECT CASE pg_current_xact_id()::text WHEN $2::text
            THEN ${this.schema.identifier}.outbox_apply($1::text)::text ELSE '' END AS fresh,
       pg_current_xact_id()::text AS id`,
                next.key,
                this.#transactionId,
            );
        } catch (error) {
            // Only an error of `outbox_apply` itself belongs to the next message.
            if (!databaseError(error) || isAborted(error) || isConnectionLost(error)) explainAbort(error);
            this.#current = next;
            this.#phase = "recording";
            throw error;
        }
        this.#assertIntact(row[1]);
        this.#current = next;
        return row[0] === "true";
    }

    /** Each handler gets its own view of `tx`, which stays closed while the later ones run. */
    async #call(envelope: Envelope, tx: Tx): Promise<void> {
        this.#assertAlive();
        this.#phase = "handling";
        this.#txOwner = envelope;
        const writes: (() => boolean)[] = [];
        const guarded = this.adapter.guard(tx, {
            assertOpen: () => this.#assertUsableBy(envelope),
            expectWrite: (hasRun) => writes.push(hasRun),
        });
        try {
            await this.handle(envelope, guarded);
        } finally {
            this.#txOwner = undefined;
        }
        if (hasPendingCall(guarded as object)) this.#lateUser ??= envelope;
        if (!writes.every((hasRun) => hasRun())) {
            throw new OutboxError("the handler built a write that never ran: add the missing await or execute()");
        }
    }

    /** COMMIT reports success after a swallowed error, and after the transaction has ended. */
    #assertIntact(transactionId: string): void {
        if (transactionId !== this.#transactionId) {
            throw new OutboxError("the handler ended the transaction itself: return to commit, or throw to roll back");
        }
        if (this.#lateUser) {
            this.#current = this.#lateUser;
            throw new OutboxError("the handler returned while it was still using tx: add the missing await");
        }
    }

    #assertUsableBy(envelope: Envelope): void {
        if (this.#txOwner !== envelope) {
            this.#lateUser ??= envelope;
            throw new NoTransactionError("tx was used after its handler had returned or timed out: await every call");
        }
        this.#assertAlive();
    }

    #assertAlive(): void {
        if (this.#failure) throw this.#failure.error;
        if (this.deadline.remainingMs() <= 0) throw this.#expire();
    }

    #fail(error: unknown, isOutage: boolean) {
        this.#failure ??= { error, isOutage, envelope: this.#current };
        return this.#failure;
    }

    #expire(): unknown {
        const limit = `within ${this.deadline.timeoutMs} ms`;
        const outage = {
            connecting: `no database connection ${limit}: check the database, and the size of the pool`,
            committing: `the commit was not confirmed ${limit}: a retry will find out whether it succeeded`,
            recording: undefined,
            handling: undefined,
        }[this.#phase];
        const error = new OutboxError(outage ?? `the handler did not finish ${limit}: shorten it, or raise timeoutMs`);
        error.name = "TimeoutError";
        return this.#fail(error, outage !== undefined).error;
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

function isAborted(error: unknown): boolean {
    return databaseError(error)?.sqlstate === "25P02";
}

/** Rethrows the error of the first statement after a handler. */
function explainAbort(error: unknown): never {
    if (!isAborted(error)) throw error;
    throw new OutboxError(
        "the handler caught a database error, which ends the transaction: rethrow it, or use a savepoint",
    );
}
