// Whether a handler with the same schema gets the payload that the producer has passed.
import { isDeepStrictEqual } from "node:util";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { parse, stringify } from "./json.js";
import { isObject, nameOf, type Path, pairs, samples, valueAt, withValueAt } from "./path.js";
import { decode, probe } from "./payload.js";

const MAX_SPOILED_READS = 100;

/** A member that JSON does not hold as it is, and the forms that mean the same. */
type Expectation = [path: Path, forms: (string | undefined)[]];

/** What would go wrong, without any value. Returns nothing if the payload comes back equal. */
export async function roundTripProblem(
    schema: StandardSchemaV1,
    payload: unknown,
    json: string,
): Promise<string | undefined> {
    const expected = await expectations(schema, payload, parse(json));
    const decoded = await decode(schema, json);
    if ("problem" in decoded) return decoded.problem;

    const changed = expected.find(([path, forms]) => !forms.includes(formOf(valueAt(decoded.value, path))));
    if (changed) return `would arrive with another value at ${nameOf(changed[0])}: pass plain objects`;

    const stripped = [...pairs(decoded.input, decoded.value)].filter(([, , read]) => read === undefined);
    for (const path of samples(stripped.map(([path]) => path))) {
        if (await isKeptByLaterAlternative(schema, decoded.input, path)) {
            return `would lose ${nameOf(path)} to an earlier alternative of a union: add a discriminator`;
        }
    }
    return undefined;
}

/** Reads the payload before its first pause if the schema allows that, since the caller may reuse it. */
async function expectations(schema: StandardSchemaV1, payload: unknown, json: unknown): Promise<Expectation[]> {
    if (isDeepStrictEqual(payload, json)) return [];
    try {
        const validating = schema["~standard"].validate(payload);
        const result = "then" in validating ? await validating : validating;
        // A schema may describe only the JSON, such as a string for a Date.
        return result.issues ? [] : [...differences(payload, json, result.value, [])];
    } catch {
        return [];
    }
}

/** `meant` is the schema's output for `given`. Its members, unlike those of JSON, include getters. */
function* differences(given: unknown, json: unknown, meant: unknown, path: Path): Generator<Expectation> {
    if (given === undefined || Object.is(given, json)) return;
    if (isObject(meant) && !("toJSON" in meant)) {
        for (const [key, member] of Object.entries(meant)) {
            yield* differences(valueAt(given, [key]), valueAt(json, [key]), member, [...path, key]);
        }
    } else if (!isDeepStrictEqual(given, json)) {
        // `String` prints a time in another form than JSON does.
        const isTime = typeof json === "string" && Date.parse(json) === Number(given);
        yield [path, isTime ? [formOf(meant), formOf(given)] : [formOf(meant)]];
    }
}

/** As JSON, a Date equals its string, and a bigint its number. */
function formOf(value: unknown): string | undefined {
    try {
        return stringify(value);
    } catch {
        return undefined;
    }
}

/**
 * A schema strips the members that it does not know, which a newer handler may still read. But a
 * union also strips those that it does know, if an earlier alternative matches. Standard Schema does
 * not show alternatives, so this spoils one read after another, until the next alternative is taken.
 */
async function isKeptByLaterAlternative(schema: StandardSchemaV1, input: unknown, path: Path): Promise<boolean> {
    const parentPath = path.slice(0, -1);
    const parent = valueAt(input, parentPath);
    if (path.length === 0 || !isObject(parent) || Array.isArray(parent)) return false;
    // An absent member counts too, since an alternative may have only optional ones.
    const isSibling = (key: PropertyKey) =>
        typeof key === "string" && key !== path.at(-1) && (Object.hasOwn(parent, key) || !(key in parent));
    for (let spoiled = 0; spoiled < MAX_SPOILED_READS; spoiled++) {
        let reads = 0;
        let spoiledKey: PropertyKey | undefined;
        const view = new Proxy(parent, {
            get(object, key) {
                if (!isSibling(key) || reads++ !== spoiled) return object[key];
                spoiledKey = key;
                return Symbol();
            },
            // Valibot asks before it reads a member, and Zod afterwards.
            has: (object, key) => key in object || key === spoiledKey || (isSibling(key) && reads === spoiled),
        });
        const result = await probe(schema, withValueAt(input, parentPath, view));
        if (!result || reads <= spoiled) return false;
        if (valueAt(result.value, path) !== undefined) return true;
    }
    return false;
}
