import { shared } from "./copies.js";

/** For each transaction, the end of its last call and of all earlier ones. */
const lastCalls = shared("lastCalls", () => new WeakMap<object, Promise<unknown>>());

/** Starts `call` at once. Its argument resolves when all earlier calls on `tx` have ended. */
export function inCallOrder<T>(tx: object, call: (earlier: Promise<unknown> | undefined) => Promise<T>): Promise<T> {
    const earlier = lastCalls.get(tx);
    const result = call(earlier).finally(async () => {
        await earlier;
        if (lastCalls.get(tx) === ended) lastCalls.delete(tx);
    });
    const ended: Promise<unknown> = Promise.allSettled([result]).then(() => {});
    lastCalls.set(tx, ended);
    return result;
}

/** Lets the inbox tell that a handler did not await a call. */
export function hasPendingCall(tx: object): boolean {
    return lastCalls.has(tx);
}
