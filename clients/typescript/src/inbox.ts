import { type Adapter, Session } from "./adapter.js";
import { Attempt, type Outcome } from "./attempt.js";
import { batchReply, isBatch, MAX_MESSAGES, parseMessages } from "./batch.js";
import { Deadline } from "./deadline.js";
import { type Envelope, toEvent } from "./envelope.js";
import { OutboxError } from "./errors.js";
import type { EventDefinition, ReceivedEvent } from "./event.js";
import { BODY_WAS_READ, failure, MAX_BODY_BYTES, type Reply, readBody } from "./http.js";
import { type ExternalEvent, storeExternal } from "./receive.js";
import { Schema } from "./schema.js";
import { type RequestHeaders, Secrets } from "./signature.js";
import { inTraceOf } from "./trace.js";

/** The options of an {@link Inbox}. */
export interface InboxOptions {
    /**
     * The dispatcher's `whsec_` secret. During a rotation, pass both, as an array or separated by
     * whitespace. `undefined` throws; the type allows it so that `process.env.NAME` compiles.
     */
    readonly secrets: string | undefined | readonly (string | undefined)[];
    /** The default is `inbox`. */
    readonly schema?: string;
    /** The limit for a request, with its wait for a connection. The default is 10,000, as the dispatcher's. */
    readonly timeoutMs?: number;
    /** Gets the error behind each 500 or 503. The default is `console.error`. */
    readonly onError?: (error: unknown) => void;
    /** Whether the dispatcher may send several messages per request. The default is true. */
    readonly batching?: boolean;
}

/** Applies one event in `tx`. Return to commit, or throw to roll back. */
export type Handler<Payload, Tx> = (event: ReceivedEvent<Payload>, tx: Tx) => PromiseLike<unknown>;

interface Route {
    readonly type: string;
    readonly aggregateType?: string;
}

const routeKey = ({ type, aggregateType }: Route): string => JSON.stringify([type, aggregateType]);

const MAX_TIMEOUT_MS = 24 * 60 * 60 * 1000;

const TOO_LARGE = failure(413, "the body exceeds 10 MiB");
const UNSIGNED = failure(401, "the signature is wrong, missing or old: compare the secrets and the clocks");
const MALFORMED = failure(
    400,
    `the body is no envelope, or batch of up to ${MAX_MESSAGES}: run the dispatcher with --webhook-format cloudevents`,
);

/** Handles a dispatcher's requests, so that each event takes effect once and in order. */
export class Inbox<Tx> {
    /** @internal */
    readonly adapter: Adapter<Tx>;
    /** @internal */
    readonly schema: Schema;
    /** @internal */
    readonly secrets: Secrets;
    readonly #timeoutMs: number;
    readonly #batching: boolean;
    readonly #onError: (error: unknown) => void;
    readonly #handlers = new Map<string, (envelope: Envelope, tx: Tx) => Promise<void>>();
    /** The event types that have a handler, and are not just ignored. */
    readonly #handledTypes = new Set<string>();
    readonly #replaced = new Set<string>();

    constructor(adapter: Adapter<Tx>, options: InboxOptions) {
        const { secrets, schema, timeoutMs = 10_000, onError = (error) => console.error(error) } = options;
        if (!(Number.isInteger(timeoutMs) && timeoutMs > 0 && timeoutMs <= MAX_TIMEOUT_MS)) {
            throw new RangeError("timeoutMs must be a whole number of milliseconds, from 1 to a day");
        }
        this.adapter = adapter;
        this.schema = new Schema("inbox", schema);
        this.secrets = new Secrets(secrets);
        this.#timeoutMs = timeoutMs;
        this.#batching = options.batching ?? true;
        this.#onError = onError;
    }

    /**
     * Sets the one handler of an event. It gets only events of that aggregate type. A second one throws,
     * unless `NODE_ENV` is `development`: then it replaces the first, as a hot reload needs.
     */
    on<Input, Payload>(event: EventDefinition<Input, Payload>, handler: Handler<NoInfer<Payload>, Tx>): this {
        if (typeof handler !== "function") throw new TypeError(`the handler of ${event.type} must be a function`);
        this.#handledTypes.add(event.type);
        return this.#register(event, async (envelope, tx) => {
            const running = handler((await toEvent(envelope, event)) as ReceivedEvent<Payload>, tx);
            if (typeof running?.then !== "function") {
                throw new TypeError(
                    `the handler of ${event.type} returned no promise: make it async, and await its work`,
                );
            }
            const result = await running;
            // A returned failure would otherwise be committed as a success.
            if (result instanceof Error) throw result;
            if (isResponse(result) && !result.ok) {
                throw new OutboxError(
                    `the handler of ${event.type} returned a Response with status ${result.status}: throw to fail`,
                );
            }
        });
    }

    /**
     * Declares events that need no handler. Any other without one fails, and is retried. A name
     * covers every aggregate type that has no handler for it.
     */
    ignore(...events: (string | { readonly type: string; readonly aggregateType: string })[]): this {
        for (const event of events) this.#register(typeof event === "string" ? { type: event } : event, async () => {});
        return this;
    }

    /**
     * Call it at startup, after {@link on}. It finds a missing migration before the first event does.
     *
     * @throws {@link OutdatedSchemaError}, which names the migration to add, or the handled event types that the
     * inbox would discard.
     */
    async checkSchema(): Promise<void> {
        const session = new Session(this.adapter, undefined);
        await this.schema.check(session);
        await this.schema.checkEventTypes(session, [...this.#handledTypes]);
    }

    /**
     * Stores an event for the dispatcher to deliver, and commits on a connection of its own. It needs
     * the inbox's receiver role.
     *
     * @returns false for a repeat. Acknowledge it either way.
     * @throws {@link InvalidMessageError} if a member is missing or breaks a limit.
     */
    receive(event: ExternalEvent): Promise<boolean> {
        return storeExternal(this.adapter, this.schema, this.#timeoutMs, event, false);
    }

    /**
     * Like {@link receive}, but an event that this inbox neither handles nor ignores is stored as skipped.
     * So a provider's new event type blocks nothing. `outbox status` counts such events, and
     * `outbox unskip` has them applied later.
     */
    async receiveOrSkip(event: ExternalEvent): Promise<boolean> {
        if (this.#handlers.size === 0) {
            throw new TypeError(
                "this inbox has no handler, so it would skip every event: call receiveOrSkip on the inbox that handles them, or call receive",
            );
        }
        const isSkipped = this.#handlerOf(event) === undefined;
        return await storeExternal(this.adapter, this.schema, this.#timeoutMs, event, isSkipped);
    }

    /** A Fetch API handler, for Hono, Next.js and others. It needs no `this`. */
    readonly fetch = async (request: Request): Promise<Response> => {
        if (typeof request?.bodyUsed !== "boolean") {
            throw new TypeError("inbox.fetch needs a Fetch API Request: pass Hono's c.req.raw, or use expressHandler");
        }
        const { body, ...init } = request.bodyUsed
            ? BODY_WAS_READ
            : await this.handle(await readBody(request.body), request.headers);
        return new Response(init.status === 204 ? null : body, init);
    };

    /** For other servers: takes the raw body, and returns what to respond. Header names are lowercase. */
    async handle(body: Uint8Array, headers: RequestHeaders): Promise<Reply> {
        if (!ArrayBuffer.isView(body)) return BODY_WAS_READ;
        const { reply, outcomes } = await this.process(body, headers, this.adapter);
        for (const outcome of outcomes) if (outcome.reply.status >= 500) this.#onError(outcome.error);
        return reply;
    }

    /** @internal `deliver` passes an adapter whose transactions are savepoints. */
    async process(
        body: Uint8Array,
        headers: RequestHeaders,
        adapter: Adapter<Tx>,
    ): Promise<{ reply: Reply; outcomes: Outcome[] }> {
        if (body.length > MAX_BODY_BYTES) return { reply: TOO_LARGE, outcomes: [] };
        if (!this.secrets.verify(body, headers)) return { reply: UNSIGNED, outcomes: [] };
        const envelopes = parseMessages(body);
        if (!envelopes) return { reply: this.#announce(MALFORMED), outcomes: [] };
        const outcomes = await this.#apply(envelopes, adapter);
        const replies = envelopes.map((_, place) => outcomes[place]?.reply);
        return { reply: this.#announce(isBatch(body) ? batchReply(replies) : (replies[0] as Reply)), outcomes };
    }

    #announce(reply: Reply): Reply {
        if (!this.#batching) return reply;
        return { ...reply, headers: { ...reply.headers, "outbox-batch": String(MAX_MESSAGES) } };
    }

    /** Returns the outcomes of the messages that it started. One at a time, they need only one connection. */
    async #apply(envelopes: readonly Envelope[], adapter: Adapter<Tx>): Promise<Outcome[]> {
        const outcomes: Outcome[] = [];
        const deadline = new Deadline(this.#timeoutMs);
        for (const envelope of envelopes) {
            const handle = (tx: Tx) => this.#route(envelope, tx);
            const outcome = await new Attempt(adapter, this.schema, deadline, envelope.key, handle).run();
            outcomes.push(outcome);
            // After a failure, a later message could hang, and the dispatcher would never learn of it.
            if (outcome.reply.status !== 204 || !deadline.allowsAnotherMessage()) break;
        }
        deadline.clear();
        return outcomes;
    }

    #handlerOf(route: Route): ((envelope: Envelope, tx: Tx) => Promise<void>) | undefined {
        return this.#handlers.get(routeKey(route)) ?? this.#handlers.get(routeKey({ type: route.type }));
    }

    #route(envelope: Envelope, tx: Tx): Promise<void> {
        const { type, aggregateType } = envelope.attributes;
        const handler = this.#handlerOf({ type, aggregateType });
        if (!handler) {
            throw new OutboxError(
                `${type} has no handler for the aggregate type ${aggregateType}: add one with inbox.on, or use inbox.ignore`,
            );
        }
        return inTraceOf(envelope.attributes, tx as object, () => handler(envelope, tx));
    }

    #register(route: Route, handler: (envelope: Envelope, tx: Tx) => Promise<void>): this {
        const { type } = route;
        if (!type) throw new TypeError("expected an event: make one with defineEvent");
        const key = routeKey(route);
        if (this.#handlers.has(key) && !this.#replaced.has(key)) {
            const problem = `${type} is already handled or ignored: do all of its work in one handler`;
            if (process.env.NODE_ENV !== "development") {
                throw new TypeError(`${problem}. For hot reloading, set NODE_ENV=development`);
            }
            console.warn(`ordered-outbox: ${problem}, unless this is a hot reload. Only the newest one runs`);
            this.#replaced.add(key);
        }
        this.#handlers.set(key, handler);
        return this;
    }
}

/** `instanceof` would miss some, because Hono's Node server replaces the global class. */
function isResponse(value: unknown): value is Response {
    return Object.prototype.toString.call(value) === "[object Response]";
}
