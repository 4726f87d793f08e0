import { AsyncLocalStorage } from "node:async_hooks";
import { shared } from "./copies.js";

// Every 1.x copy of @opentelemetry/api shares its state under these symbols. Reading them needs no
// optional import, which bundlers and CommonJS handle badly.
const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

const MAX_HEADERS = 7;
/** The limit of a message, less 4 KiB for the trace context and for what the outbox adds. */
const MAX_TRACED_BYTES = 2 ** 20 - 4096;

interface Api {
    context?: { active(): { getValue(key: symbol): { spanContext(): SpanContext } | undefined } };
}

interface SpanContext {
    traceId: string;
    spanId: string;
    traceFlags: number;
    traceState?: { serialize(): string };
}

interface Trace {
    readonly traceparent: string | undefined;
    readonly tracestate: string | undefined;
}

/** A handler's call. It has its event's trace until it ends, since a timer or a socket can keep it longer. */
interface Call {
    trace: Trace | undefined;
}

// A callback can run in another request's async context, so `tx` decides where it is known. The
// context covers a nested transaction, and an enqueue without one.
const callByTx = shared("callByTx", () => new WeakMap<object, Call>());
const currentCall = shared("currentCall", () => new AsyncLocalStorage<Call>());

/** Runs a handler, so that what it enqueues continues its event's trace. */
export async function inTraceOf(trace: Trace, tx: object, handle: () => Promise<void>): Promise<void> {
    const call: Call = { trace };
    callByTx.set(tx, call);
    try {
        await currentCall.run(call, handle);
    } finally {
        call.trace = undefined;
    }
}

/**
 * Adds the trace context, unless the caller has set one or there is no room. `content` is the rest of
 * the message: its types, and its payload as JSON.
 */
export function withTraceContext(
    headers: Readonly<Record<string, string>>,
    content: string,
    tx: unknown,
): Record<string, string> {
    const incoming = (callByTx.get(tx as object) ?? currentCall.getStore())?.trace;
    const active = activeTrace();
    const continues = incoming?.traceparent && traceId(incoming) !== traceId(active);
    const { traceparent, tracestate } = (continues ? incoming : active) ?? {};
    const names = Object.keys(headers);
    if (!traceparent || names.some((name) => /^trace(parent|state)$/i.test(name))) return headers;
    if (mayBeNearLimit(content + JSON.stringify(headers))) return headers;

    const trace = Object.entries({ traceparent, ...(tracestate && { tracestate }) });
    // In a handler, the database needs one for outbox-cause.
    const room = MAX_HEADERS - names.length - (incoming ? 1 : 0);
    return { ...headers, ...Object.fromEntries(trace.slice(0, Math.max(0, room))) };
}

function activeTrace(): Trace | undefined {
    const api: Api | undefined = Reflect.get(globalThis, API);
    const span = api?.context?.active().getValue(SPAN)?.spanContext();
    if (!span || /^0+$/.test(span.traceId)) return undefined;
    const flags = span.traceFlags.toString(16).padStart(2, "0");
    return { traceparent: `00-${span.traceId}-${span.spanId}-${flags}`, tracestate: span.traceState?.serialize() };
}

function traceId(trace: Trace | undefined): string | undefined {
    return trace?.traceparent?.split("-")[1];
}

/** PostgreSQL prints JSON with a space after each comma and colon. */
function mayBeNearLimit(json: string): boolean {
    return Buffer.byteLength(json) + (json.match(/[,:]/g)?.length ?? 0) > MAX_TRACED_BYTES;
}
