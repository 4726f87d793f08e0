// Binary bodies are stored and sent as Base64.

export const BINARY_HEADER = "outbox-binary";

/** `instanceof` would miss an array from another realm, as under Jest. */
export function isBytes(value: unknown): value is Uint8Array {
    return Object.prototype.toString.call(value) === "[object Uint8Array]";
}

/** The text body that stores these bytes. It cannot be empty, so zero bytes are a newline. */
export function toTextBody(bytes: Uint8Array): string {
    return bytes.toBase64() || "\n";
}

/** A content type in lowercase, without its parameters. Returns nothing if it is malformed. */
export function mediaType(contentType: string | undefined): string | undefined {
    return /^([\w.+-]+\/[\w.+-]+) *(?:;[ -~]*)?$/.exec(contentType ?? "")?.[1]?.toLowerCase();
}
