import { mediaType } from "./binary.js";
import { InvalidPayloadError } from "./errors.js";
import type { EventDefinition, ReceivedEvent } from "./event.js";
import { type Decoded, decode } from "./payload.js";

export const TOMBSTONE_HEADER = "kafka-tombstone";

/** The message's body, unparsed. */
type Body =
    | { readonly kind: "json" | "text"; readonly text: string }
    | { readonly kind: "binary"; readonly bytes: Uint8Array; readonly contentType: string | undefined }
    | { readonly kind: "tombstone" };

/** A CloudEvents envelope, as a dispatcher sends it. */
export interface Envelope {
    readonly key: string;
    readonly attributes: Omit<ReceivedEvent<never>, "payload">;
    readonly body: Body;
}

const UTF8 = new TextDecoder("utf-8", { fatal: true });

const REQUIRED = ["idempotencykey", "id", "source", "type", "aggregatetype", "subject", "time"] as const;

type Members = Record<(typeof REQUIRED)[number], string> &
    Partial<Record<"headers" | "traceparent" | "tracestate" | "datacontenttype", string>> &
    Partial<Record<"causationsource" | "causationid", string>> &
    Partial<Record<"data" | "data_base64", unknown>>;

/** Returns nothing if the body is no envelope. */
export function parseEnvelope(request: Uint8Array): Envelope | undefined {
    try {
        const json = UTF8.decode(request);
        const members: Members = JSON.parse(json);
        if (!REQUIRED.every((name) => typeof members[name] === "string")) return undefined;
        const { causationsource: source, causationid: id } = members;
        const attributes = {
            id: members.id,
            source: members.source,
            type: members.type,
            aggregateType: members.aggregatetype,
            aggregateId: members.subject,
            time: new Date(members.time),
            headers: JSON.parse(members.headers ?? "{}"),
            traceparent: members.traceparent,
            tracestate: members.tracestate,
            ...(source && id ? { cause: { source, id } } : {}),
        };
        const body = bodyOf(members, attributes.headers, json);
        return body && { key: members.idempotencykey, attributes, body };
    } catch {
        return undefined;
    }
}

function bodyOf(members: Members, headers: object, json: string): Body | undefined {
    const { data, data_base64: base64, datacontenttype: contentType } = members;
    if (typeof base64 === "string" && data === undefined) {
        return { kind: "binary", bytes: Uint8Array.fromBase64(base64), contentType };
    }
    if (Object.keys(members).at(-1) !== "data") return undefined;
    if (data === null && TOMBSTONE_HEADER in headers) return { kind: "tombstone" };
    const kind = contentType === "application/json" ? "json" : "text";
    const text = kind === "json" ? verbatimData(json) : data;
    return typeof text === "string" ? { kind, text } : undefined;
}

/** The members before `data` are strings, in which quotes are escaped, so the first match is the member. */
function verbatimData(json: string): string | undefined {
    const name = /,\s*"data"\s*:/.exec(json);
    return name ? json.slice(name.index + name[0].length, json.lastIndexOf("}")) : undefined;
}

/** Throws an {@link InvalidPayloadError} if the payload does not match the definition. */
export async function toEvent(
    { attributes, body }: Envelope,
    event: EventDefinition<unknown, unknown>,
): Promise<ReceivedEvent<unknown>> {
    const result = await payloadOf(body, event);
    if ("problem" in result) throw new InvalidPayloadError(`${event.type} ${result.problem}`);
    return { ...attributes, payload: result.value };
}

async function payloadOf(body: Body, event: EventDefinition<unknown, unknown>): Promise<Decoded<unknown>> {
    if (body.kind === "tombstone") {
        return event.acceptsTombstone
            ? { value: null }
            : { problem: "is a Kafka tombstone: handle it with orTombstone()" };
    }
    if (event.payload === "binary") {
        if (body.kind !== "binary") return { problem: "has a body that is not binary: define it as its producer does" };
        return mediaType(body.contentType) === mediaType(event.contentType)
            ? { value: body.bytes }
            : { problem: `has another content type than ${event.contentType}: define it as its producer does` };
    }
    if (body.kind === "binary") return { problem: 'has a binary body: define it with payload: "binary"' };
    if (event.payload === "text") return { value: body.text };
    return body.kind === "json" ? decode(event.payload, body.text) : { problem: "has a body that is not JSON" };
}
