import { isDeepStrictEqual } from "node:util";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { parse } from "./json.js";
import { isObject, nameOf, type Path, pairs, samples, valueAt, withValueAt } from "./path.js";

export type Decoded<T> = { value: T } | { problem: string };

/** What `Number`, `BigInt`, `Boolean`, `String` and `Date` make of null. */
const COERCED_NULLS = [0, 0n, false, "null", new Date(0)];

/**
 * Parses and validates a payload. `input` is what the schema got. A problem names members only:
 * validators' messages quote values.
 */
export async function decode<T>(
    schema: StandardSchemaV1<unknown, T>,
    json: string,
): Promise<{ value: T; input: unknown } | { problem: string }> {
    const root = { payload: parse(json) };
    let result = await schema["~standard"].validate(root.payload);
    // JSON does not say which small integers are bigints, but the schema's issues do.
    if (result.issues?.filter((issue) => widen(root, ["payload", ...pathOf(issue)])).length) {
        result = await schema["~standard"].validate(root.payload);
    }
    if (result.issues) {
        const names = [...new Set(result.issues.map((issue) => nameOf(pathOf(issue))))];
        return { problem: `does not match its schema at ${names.slice(0, 5).join(", ")}` };
    }
    const problem = await coercion(schema, root.payload, result.value);
    return problem ? { problem } : { value: result.value, input: root.payload };
}

/** Validates a value that the schema may not expect. Returns nothing if it fails or throws. */
export async function probe(schema: StandardSchemaV1, input: unknown): Promise<{ value: unknown } | undefined> {
    try {
        const result = await schema["~standard"].validate(input);
        return result.issues ? undefined : result;
    } catch {
        return undefined;
    }
}

/** Finds a null that the schema has coerced to a value, or an integer that it has rounded. */
async function coercion(schema: StandardSchemaV1, input: unknown, output: unknown): Promise<string | undefined> {
    const suspects: Path[] = [];
    for (const [path, sent, read] of pairs(input, output)) {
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

function pathOf(issue: StandardSchemaV1.Issue): Path {
    return Array.from(issue.path ?? [], (step) => (typeof step === "object" ? step.key : step));
}

/** Turns an integer at the path into a bigint. Returns whether there was one. */
function widen(parent: unknown, [key, ...rest]: Path): boolean {
    if (!isObject(parent) || key === undefined || !Object.hasOwn(parent, key)) return false;
    const value = parent[key];
    if (rest.length > 0) return widen(value, rest);
    return Number.isSafeInteger(value) && Reflect.set(parent, key, BigInt(value as number));
}
