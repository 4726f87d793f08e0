/** The dispatcher learns no result of a request until its last message ends. */
const START_WITHIN_MS = 250;

/** The time limits of one request. They read the clock, because a busy event loop delays the timer. */
export class Deadline {
    /** Set by the transaction that is running. */
    onExpiry: (() => void) | undefined;
    readonly #start = performance.now();
    readonly #timer: NodeJS.Timeout;

    constructor(readonly timeoutMs: number) {
        this.#timer = setTimeout(() => this.onExpiry?.(), timeoutMs);
    }

    remainingMs(): number {
        return Math.ceil(this.#start + this.timeoutMs - performance.now());
    }

    /** Under a short timeout, a message must not fail only because the earlier ones have used it up. */
    allowsAnotherMessage(): boolean {
        return performance.now() - this.#start < Math.min(START_WITHIN_MS, this.timeoutMs / 2);
    }

    clear(): void {
        clearTimeout(this.#timer);
    }
}
