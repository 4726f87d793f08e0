import type { StandardSchemaV1 } from "@standard-schema/spec";
import { parse } from "./json.js";
import { isObject, nameOf, type Path } from "./path.js";

export type Decoded<T> = { value: T } | { problem: string };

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
    return { value: result.value, input: root.payload };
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
