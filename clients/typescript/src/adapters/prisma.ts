/**
 * The adapter for Prisma 6 and 7.
 *
 * @module ordered-outbox/prisma
 */
import type { Adapter, Guard } from "../adapter.js";
import { expectWrites, guardCalls, guardSavepoint } from "./shared.js";

/** What the adapter uses of your generated client. */
export interface PrismaLike {
    $connect(): Promise<void>;
    $queryRawUnsafe(text: string, ...parameters: string[]): PromiseLike<unknown>;
    $transaction(body: unknown, options: { maxWait: number; timeout: number }): Promise<unknown>;
}

/** What `$transaction` passes to its callback, with the models and extensions of `Client`. */
export type PrismaTransaction<Client> = Omit<Client, "$connect" | "$disconnect" | "$on" | "$use" | "$extends">;

/** `tx` is the client of an interactive transaction. */
export function prismaAdapter<Client extends PrismaLike>(prisma: Client): Adapter<PrismaTransaction<Client>> {
    if (typeof prisma?.$connect !== "function") {
        throw new TypeError(
            "prismaAdapter needs the PrismaClient of Prisma 6 or 7, not a transaction or a client of Prisma 8",
        );
    }
    return {
        query: async (tx, text, parameters) =>
            (await ((tx ?? prisma) as Pick<PrismaLike, "$queryRawUnsafe">).$queryRawUnsafe(
                text,
                ...parameters,
            )) as object[],
        // Prisma's defaults of 2 s and 5 s would end a handler early.
        transaction: <T>(body: (tx: PrismaTransaction<Client>) => Promise<T>, timeoutMs: number) =>
            prisma.$transaction(body, { maxWait: timeoutMs, timeout: timeoutMs }) as Promise<T>,
        guard: guardWrites,
    };
}

function guardWrites<Tx extends object>(tx: Tx, guard: Guard): Tx {
    const after = expectWrites(guard, /^((create|update|delete)(Many(AndReturn)?)?|upsert|\$executeRaw(Unsafe)?)$/);
    return new Proxy(guardCalls(tx, guard, after), {
        get(client, name) {
            const member: unknown = Reflect.get(client, name);
            if (name === "$transaction" && typeof member === "function") return nesting(member as Nest, guard);
            const isModel = typeof name === "string" && /^[a-z]/i.test(name);
            return isModel && typeof member === "object" && member ? guardCalls(member, guard, after) : member;
        },
    });
}

type Nest = (body: unknown[] | ((tx: object) => unknown), ...options: unknown[]) => Promise<unknown>;

/** Prisma would commit a batch on another connection. Awaited in turn, its statements stay in `tx`. */
function nesting(nest: Nest, guard: Guard): Nest {
    const inTurn = (statements: unknown[]) => async () => {
        const results: unknown[] = [];
        for (const statement of statements) results.push(await statement);
        return results;
    };
    return (body, ...options) =>
        nest(Array.isArray(body) ? inTurn(body) : guardSavepoint(body, guard, guardWrites), ...options);
}
