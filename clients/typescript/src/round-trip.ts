// Compares the payload that a producer has passed with what a handler with the same schema gets.
import { isDeepStrictEqual } from "node:util";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { parse, stringify } from "./json.js";
import { conversions, isObject, nameOf, type Path, samples, valueAt, withValueAt } from "./path.js";
import { decode, probe } from "./payload.js";

const MAX_SPOILED_READS = 100;

/** What `Number`, `BigInt`, `Boolean`, `String` and `Date` make of null. */
const COERCED_NULLS = [0, 0n, false, "null", new Date(0)];

/** A member that JSON does not hold as it is, and the forms that mean the same. */
type Expectation = [path: Path, forms: (string | undefined)[]];

/**
 * Whether the payload is invalid, or would lose a member that nobody asked to drop. It accepts every
 * conversion. Like all problems, the result has no value of the payload.
 */
export async function lossProblem(
    schema: StandardSchemaV1,
    payload: unknown,
    json: string,
): Promise<string | undefined> {
    const sent = parse(json);
    const expected = await expectations(schema, payload, sent);
    const decoded = await decode(schema, json);
    if ("problem" in decoded) return decoded.problem;

    const unwritten = changes(expected, decoded.value).filter((path) => valueAt(sent, path) === undefined);
    for (const path of samples(unwritten)) {
        if (isLostUnasked(payload, sent, decoded.value, path)) {
            return `would arrive with another value at ${nameOf(path)}: pass plain objects`;
        }
    }

    const stripped = [...conversions(decoded.input, decoded.value)].filter(([, , read]) => read === undefined);
    for (const path of samples(stripped.map(([path]) => path))) {
        if (await isKeptByLaterAlternative(schema, decoded.input, path)) {
            return `would lose ${nameOf(path)} to an earlier alternative of a union: add a discriminator`;
        }
    }
    return undefined;
}

/** Whether any value would change. An invalid payload is left to the handler. */
export async function changeProblem(
    schema: StandardSchemaV1,
    payload: unknown,
    json: string,
): Promise<string | undefined> {
    const expected = await expectations(schema, payload, parse(json));
    const decoded = await decode(schema, json);
    if ("problem" in decoded) return undefined;
    const [changed] = changes(expected, decoded.value);
    if (changed) return `would arrive with another value at ${nameOf(changed)}: pass plain objects`;
    return coercion(schema, decoded.input, decoded.value);
}

function changes(expected: Expectation[], output: unknown): Path[] {
    return expected.filter(([path, forms]) => !forms.includes(formOf(valueAt(output, path)))).map(([path]) => path);
}

/**
 * Takes a member that the JSON lacks. That is no mistake by itself, since `toJSON` may omit one. It is if
 * the object is written without any member, or with this one under a name that the schema ignores.
 */
function isLostUnasked(payload: unknown, sent: unknown, output: unknown, path: Path): boolean {
    const depth = path.findIndex((_, place) => valueAt(sent, path.slice(0, place + 1)) === undefined);
    const [given, written, read] = [payload, sent, output].map((root) => valueAt(root, path.slice(0, depth)));
    if (!isObject(given) || !isObject(written)) return false;
    const names = Object.keys(written);
    if (names.length === 0) return !("toJSON" in given);
    const lost = formOf(valueAt(payload, path.slice(0, depth + 1)));
    const isAlias = (name: string) => !(name in given) || formOf(written[name]) === lost;
    return names.some((name) => valueAt(read, [name]) === undefined && isAlias(name));
}

/** Finds a null that the schema has coerced to a value, or an integer that it has rounded. */
async function coercion(schema: StandardSchemaV1, input: unknown, output: unknown): Promise<string | undefined> {
    const suspects: Path[] = [];
    for (const [path, sent, read] of conversions(input, output)) {
        if (typeof sent === "bigint" && read === Number(sent) && !(Number.isFinite(read) && BigInt(read) === sent)) {
            return `has an integer at ${nameOf(path)} that its schema rounds: declare a bigint`;
        }
        if (sent === null && COERCED_NULLS.some((value) => isDeepStrictEqual(value, read))) suspects.push(path);
    }
    for (const path of samples(suspects)) {
        // A default for null is deliberate. Only a coercion also makes another value of an array.
        const other = await probe(schema, withValueAt(input, path, [1]));
        const value = valueAt(other?.value, path);
        if (other && !Array.isArray(value) && !isDeepStrictEqual(value, valueAt(output, path))) {
            return `has null at ${nameOf(path)}, which its schema coerces to a value: send one, or make it nullable`;
        }
    }
    return undefined;
}

/** Reads the payload before its first pause if the schema allows that, since the caller may reuse it. */
async function expectations(schema: StandardSchemaV1, payload: unknown, json: unknown): Promise<Expectation[]> {
    if (equalsJson(payload, json)) return [];
    try {
        const validating = schema["~standard"].validate(payload);
        const result = "then" in validating ? await validating : validating;
        // A schema may describe only the JSON, such as a string for a Date.
        return result.issues ? [] : [...differences(payload, json, result.value, [])];
    } catch {
        return [];
    }
}

/** `isDeepStrictEqual` compares constructors and not prototypes, so it would miss inherited members. */
function equalsJson(given: unknown, json: unknown): boolean {
    if (!isObject(given) || !isObject(json)) return Object.is(given, json);
    if (Object.getPrototypeOf(given) !== Object.getPrototypeOf(json)) return false;
    const keys = Object.keys(given);
    return (
        keys.length === Object.keys(json).length &&
        keys.every((key) => Object.hasOwn(json, key) && equalsJson(given[key], json[key]))
    );
}

/** `meant` is the schema's output for `given`. Its members, unlike those of JSON, include getters. */
function* differences(given: unknown, json: unknown, meant: unknown, path: Path): Generator<Expectation> {
    if (given === undefined || Object.is(given, json)) return;
    if (isObject(meant) && !("toJSON" in meant)) {
        for (const [key, member] of Object.entries(meant)) {
            yield* differences(valueAt(given, [key]), valueAt(json, [key]), member, [...path, key]);
        }
    } else if (!equalsJson(given, json)) {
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
    // A member that the schema validates is not ignored: a transform has renamed or dropped it.
    if (!(await probe(schema, withValueAt(input, path, Symbol())))) return false;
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
