import { BINARY_HEADER, isBytes, toTextBody } from "./binary.js";
import { TOMBSTONE_HEADER } from "./envelope.js";
import { InvalidMessageError } from "./errors.js";
import type { Message } from "./event.js";
import { stringify } from "./json.js";
import { changeProblem, lossProblem } from "./round-trip.js";
import { withTraceContext } from "./trace.js";

/** A message as the SQL functions take it. */
export interface Row {
    readonly aggregate_type: string;
    readonly aggregate_id: string;
    readonly event_type: string;
    readonly payload: string;
    readonly headers: string;
    readonly available_at: string;
    readonly delay_ms: string;
    readonly ordered: string;
}

/** Serializes at once, so that a later change to the payload has no effect. PostgreSQL checks the limits. */
export function toRow(message: Message, tx: unknown): Row {
    if (!message?.event)
        throw new TypeError("expected a message: make one with YourEvent.message(aggregateId, payload)");
    const { event, aggregateId, headers = {}, availableAt, delayMs = 0, unordered } = message;
    const require = (condition: boolean, rule: string) => {
        if (!condition) throw new InvalidMessageError(`${event.type}: ${rule}`);
    };
    require(typeof aggregateId === "string", "the aggregate id must be a string, such as order-42");
    require(!(Symbol.iterator in Object(headers)), "headers must be a plain object");
    for (const [name, value] of Object.entries(headers)) {
        require(typeof value === "string", `the header ${name} must be a string`);
        const isReserved = name.startsWith("outbox:") || name === BINARY_HEADER;
        require(!isReserved, `the header ${name} is reserved: choose another name`);
    }
    require(Number.isFinite(delayMs) && delayMs >= 0, "delayMs must be a number of milliseconds, 0 or more");
    require(availableAt === undefined || Number.isFinite(availableAt?.getTime?.()), "availableAt must be a valid Date");
    require(availableAt === undefined || delayMs === 0, "set availableAt or delayMs, not both");
    const { payload, isText, markers } = storedBody(message);
    const json = stringify(payload);
    return {
        aggregate_type: event.aggregateType,
        aggregate_id: aggregateId,
        event_type: event.type,
        payload: json,
        headers: JSON.stringify({
            ...withTraceContext({ ...headers, ...markers }, event.aggregateType + event.type + json, tx),
            ...(isText && { "outbox:body": "text" }),
        }),
        available_at: availableAt?.toISOString() ?? "",
        delay_ms: String(delayMs),
        ordered: String(!unordered),
    };
}

/** `markers` are headers that are sent, and so count toward the limit. */
function storedBody(message: Message): { payload: unknown; isText: boolean; markers?: Record<string, string> } {
    const { event, payload } = message;
    if (isTombstone(message)) return { payload, isText: false, markers: { [TOMBSTONE_HEADER]: "true" } };
    if (event.payload === "binary") {
        if (!isBytes(payload)) {
            throw new InvalidMessageError(`${event.type}: the payload of a binary event must be a Uint8Array`);
        }
        return {
            payload: toTextBody(payload),
            isText: true,
            markers: { [BINARY_HEADER]: event.contentType as string },
        };
    }
    if (event.payload === "text" && typeof payload !== "string") {
        throw new InvalidMessageError(`${event.type}: the payload of a text event must be a string`);
    }
    return { payload, isText: event.payload === "text" };
}

function isTombstone({ event, payload }: Message): boolean {
    return event.acceptsTombstone && payload === null;
}

/** Throws unless a handler with the same definition would get this payload as it was passed. */
export async function validate(message: Message, row: Row): Promise<void> {
    const { event } = message;
    if (isTombstone(message)) {
        throw new InvalidMessageError(`${event.type}: a tombstone cannot be enqueued: pass a payload`);
    }
    if (event.payload === "text" || event.payload === "binary") return;

    // Both read the payload at once, since the caller may reuse it.
    const [losing, changing] = [lossProblem(event.payload, message.payload, row.payload), assertExact(message, row)];
    await Promise.allSettled([losing, changing]);
    const loss = await losing;
    if (loss) throw new InvalidMessageError(`${event.type}, as JSON, ${loss}`);
    await changing;
}

/** Throws if a handler with the same definition would get another value. */
export async function assertExact(message: Message, row: Row): Promise<void> {
    const { event, payload } = message;
    if (event.exact === false || event.payload === "text" || event.payload === "binary" || isTombstone(message)) return;
    const problem = await changeProblem(event.payload, payload, row.payload);
    if (!problem) return;
    throw new InvalidMessageError(
        `${event.type}, as JSON, ${problem}. If the conversion is deliberate, define the event with exact: false`,
    );
}
