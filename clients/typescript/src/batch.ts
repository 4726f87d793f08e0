// Several messages in one request: a JSON text sequence (RFC 7464) of envelopes.
import { type Envelope, parseEnvelope } from "./envelope.js";
import type { Reply } from "./http.js";

export const MAX_MESSAGES = 100;

const SEPARATOR = 0x1e;
const NEWLINE = 0x0a;
const MAX_RESULT_CHARACTERS = 2000;

/** The signature covers the first byte, but not the content type. */
export function isBatch(body: Uint8Array): boolean {
    return body[0] === SEPARATOR;
}

/** The messages of a request, whether it is a batch or not. Returns nothing if any part is malformed. */
export function parseMessages(body: Uint8Array): Envelope[] | undefined {
    if (!isBatch(body)) {
        const envelope = parseEnvelope(body);
        return envelope && [envelope];
    }
    const envelopes: Envelope[] = [];
    for (let start = 0; start !== -1;) {
        const next = body.indexOf(SEPARATOR, start + 1);
        const element = body.subarray(start + 1, next === -1 ? body.length : next);
        const envelope = element.at(-1) === NEWLINE && parseEnvelope(element);
        if (!envelope || envelopes.length === MAX_MESSAGES) return undefined;
        envelopes.push(envelope);
        start = next;
    }
    return envelopes;
}

/** A message has no reply if it was not started. */
export function batchReply(replies: readonly (Reply | undefined)[]): Reply {
    const results = replies.map((reply) => (reply ? toResult(reply) : null));
    return { status: 200, headers: { "content-type": "application/json" }, body: JSON.stringify({ results }) };
}

function toResult({ status, headers, body }: Reply): object {
    if (status === 204) return { status };
    const { "content-type": _, ...others } = headers;
    // UTF-8 replaces half of a surrogate pair, for which a strict JSON parser would reject all results.
    return { status, headers: others, body: Buffer.from(body.slice(0, MAX_RESULT_CHARACTERS)).toString() };
}
