// JSON that keeps every digit.
import { InvalidMessageError } from "./errors.js";

const MAY_LOSE_DIGITS = /\d[\d.]{15}|\d[eE][+-]?\d{3}/;

/**
 * Parses valid JSON. An integer beyond 2^53 becomes a bigint, and any other number that a double
 * would round becomes a string.
 */
export function parse(json: string): unknown {
    if (!MAY_LOSE_DIGITS.test(json)) return JSON.parse(json);
    return JSON.parse(json, (_key, value: unknown, { source = "" }) => {
        if (typeof value !== "number") return value;
        if (/^-?\d+$/.test(source)) return Number.isSafeInteger(value) ? value : BigInt(source);
        return significantDigits(source) === significantDigits(String(value)) ? value : source;
    });
}

function significantDigits(number: string): string {
    const digits = number.replace(/[eE].*|[-.]/g, "");
    return digits.match(/[^0](?:.*[^0])?/)?.[0] ?? "";
}

/** Writes a bigint as a number, and rejects what `JSON.stringify` would silently drop or change. */
export function stringify(payload: unknown): string {
    return JSON.stringify(payload, function (this: Record<string, unknown>, key, value: unknown) {
        // `value` has been through `toJSON`, which many applications add to BigInt.
        const original = this[key];
        if (typeof original === "bigint") return JSON.rawJSON(String(original));
        const isOptionalMember = value === undefined && key !== "" && !Array.isArray(this);
        const problem = isOptionalMember ? undefined : problemOf(original, value);
        if (problem) throw new InvalidMessageError(`the payload${key && `'s member ${key}`} is ${problem}`);
        return value;
    });
}

function problemOf(original: unknown, value: unknown): string | undefined {
    if (typeof value === "number") {
        if (!Number.isFinite(value)) return "not finite, which JSON cannot express: use null or a string";
        return Math.abs(value) > Number.MAX_SAFE_INTEGER ? "beyond 2^53 and may be rounded: use a bigint" : undefined;
    }
    if (value === null && typeOf(original) === "Date") return "an invalid Date: use a valid one, or null";
    const type = typeOf(value);
    if (type === "Object" && hidesItsState(value as object)) {
        return "an instance with only private fields, which JSON would write as {}: convert it, or add toJSON";
    }
    if (["Null", "Boolean", "String", "Array", "Object"].includes(type)) return undefined;
    return `of the type ${type}, which JSON cannot express: ${type === "Promise" ? "await" : "convert"} it`;
}

/** Only a class's source shows its private fields. Without any, an empty instance loses nothing. */
function hidesItsState(value: object): boolean {
    if (Object.keys(value).length > 0) return false;
    for (let type = value.constructor; typeof type === "function"; type = Object.getPrototypeOf(type)) {
        if (String(type).includes("this.#")) return true;
    }
    return false;
}

function typeOf(value: unknown): string {
    return Object.prototype.toString.call(value).slice("[object ".length, -1);
}
