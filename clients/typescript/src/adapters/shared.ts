import type { Guard } from "../adapter.js";
import { NoTransactionError } from "../errors.js";

/** May replace the result of a call. The name is empty if the object itself was called. */
export type AfterCall = (name: string, result: unknown, args: unknown[]) => unknown;

const ROLLBACK = /^\s*(rollback|abort)(\s+(work|transaction))?\s*(;|$)/i;

/** The start of the SQL that a call of pg or postgres.js sends. It is empty for any other call. */
function statementOf(method: string, argument: unknown): string {
    const query = argument as { text?: unknown; raw?: unknown[] } | undefined;
    const text = method === "query" || method === "unsafe" ? (query?.text ?? query) : query?.raw?.[0];
    return typeof text === "string" ? text : "";
}

/** A view of a driver's object that asks the guard before it, or one of its methods, is called. */
export function guardCalls<T extends object>(target: T, guard: Guard, after: AfterCall = (_, result) => result): T {
    let hasRolledBack = false;
    const call = (name: string, callable: object, args: unknown[]) => {
        guard.assertOpen();
        // The driver would commit each later statement by itself, and the retry would repeat it.
        if (hasRolledBack) {
            throw new NoTransactionError("the handler ended the transaction itself: replace ROLLBACK with a savepoint");
        }
        hasRolledBack = ROLLBACK.test(statementOf(name, args[0]));
        if (name === "release") throw new TypeError("the inbox releases tx: remove the call of release");
        const passed = name === "savepoint" ? args.map(guardCallback) : args;
        return after(name, Reflect.apply(callable as () => unknown, target, passed), args);
    };
    // postgres.js gives a savepoint's callback a handle of its own.
    const guardCallback = (argument: unknown) =>
        typeof argument === "function" ? (sql: object) => argument(guardCalls(sql, guard, after)) : argument;

    return new Proxy(target, {
        apply: (callable, _self, args) => call("", callable, args),
        get(object, name) {
            const member: unknown = Reflect.get(object, name);
            if (typeof member !== "function" || name === "constructor") return member;
            return new Proxy(member, { apply: (method, _self, args) => call(String(name), method, args) });
        },
    });
}

/** The members through which a query builder runs, or becomes part of another statement. */
const USES_BUILDER =
    /^(then|catch|finally|execute\w*|stream|explain|prepare|compile|getSQL|toSQL|toOperationNode|requestTransaction|\$call)$/;

/** Tells the guard of each builder that a method named in `writes` starts. */
export function expectWrites(guard: Guard, writes: RegExp): AfterCall {
    return (method, result) => {
        if (!writes.test(method)) return result;
        let wasUsed = false;
        guard.expectWrite(() => wasUsed);
        const follow = (builder: unknown): unknown => {
            if (wasUsed || typeof builder !== "object" || builder === null) return builder;
            return new Proxy(builder, {
                get(object, name) {
                    const member: unknown = Reflect.get(object, name);
                    // `await` also asks for the `then` of a builder that has none, and runs nothing.
                    wasUsed ||= member !== undefined && USES_BUILDER.test(String(name));
                    if (typeof member !== "function" || name === "constructor") return member;
                    return (...args: unknown[]) => follow(member.apply(object, args));
                },
            });
        };
        return follow(result);
    };
}

/** Gives a savepoint's callback a guarded `view` of its handle. After a rollback, its writes need not have run. */
export function guardSavepoint<Tx>(
    body: (tx: Tx) => unknown,
    guard: Guard,
    view: (tx: Tx, guard: Guard) => Tx,
): (tx: Tx) => Promise<unknown> {
    return async (tx) => {
        let isRolledBack = false;
        const nested: Guard = {
            assertOpen: () => guard.assertOpen(),
            expectWrite: (hasRun) => guard.expectWrite(() => isRolledBack || hasRun()),
        };
        try {
            return await body(view(tx, nested));
        } catch (error) {
            isRolledBack = true;
            throw error;
        }
    };
}

/**
 * Runs `body` in the transaction of `begin`. If the connection closes, postgres.js 3 rejects at once, but
 * still sends its ROLLBACK when the callback ends. That crashes the process, or reaches the connection's
 * next user. So the callback then never ends.
 */
export async function whileConnected<Tx, T>(
    begin: (callback: (tx: Tx) => Promise<T>) => Promise<unknown>,
    body: (tx: Tx) => Promise<T>,
    sqlOf: (tx: Tx) => unknown = (tx) => tx,
): Promise<T> {
    let hasEnded = false;
    try {
        const callback = (tx: Tx) =>
            keepingConnection(sqlOf(tx) as TransactionSql, () => body(tx)).finally(
                () => hasEnded && new Promise(() => {}),
            );
        return (await begin(callback)) as T;
    } finally {
        hasEnded = true;
    }
}

/** A connection of postgres.js 3 stays reserved outside a transaction if it awaits a call of `release`. */
type Reservation = { release?: boolean };

interface TransactionSql {
    unsafe(
        text: string,
        parameters: [],
        options: { onexecute(connection: { reserved?: Reservation }): boolean },
    ): Promise<unknown>;
}

/**
 * If `body` ends the transaction itself, postgres.js 3 returns the connection to the pool at once, and its
 * own ROLLBACK then ends the next user's transaction. So this marks the connection as `sql.reserve` does.
 */
async function keepingConnection<T>(sql: TransactionSql, body: () => Promise<T>): Promise<T> {
    // Only version 4 has this method, and it keeps the connection by itself.
    if ("rollback" in sql) return body();
    let reservation: Reservation = {};
    let isNeeded = true;
    const onexecute = ({ reserved }: { reserved?: Reservation }) => {
        reservation = Object.assign(reserved ?? {}, { release: isNeeded });
        return true;
    };
    // Only a statement can reach the connection. This one is pipelined, and the next one reports an error.
    sql.unsafe("-- ordered-outbox keeps this connection", [], { onexecute }).catch(() => {});
    try {
        return await body();
    } finally {
        isNeeded = false;
        reservation.release = false;
    }
}

interface Emitter {
    on(event: "error", listener: () => void): unknown;
    listeners(event: "error"): unknown[];
}

/** A pg client that loses its connection emits an error, which ends the process unless someone listens. */
export function surviveDisconnect(client: Emitter): void {
    if (!client.listeners("error").includes(ignoreError)) client.on("error", ignoreError);
}

function ignoreError(): void {
    // The client's statements fail too, and report it.
}
