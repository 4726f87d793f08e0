/** The way to a member of a payload. */
export type Path = readonly PropertyKey[];

/** Each probe validates the whole payload again. */
const MAX_PROBES = 20;

export function isObject(value: unknown): value is Record<PropertyKey, unknown> {
    return typeof value === "object" && value !== null;
}

export function valueAt(root: unknown, path: Path): unknown {
    return path.reduce((parent, key) => (isObject(parent) ? parent[key] : undefined), root);
}

/** A copy of parsed JSON with one value replaced. */
export function withValueAt(root: unknown, [key, ...rest]: Path, value: unknown): unknown {
    if (key === undefined) return value;
    const member = withValueAt(valueAt(root, [key]), rest, value);
    return Array.isArray(root) ? Object.assign([...root], { [key]: member }) : { ...Object(root), [key]: member };
}

export function nameOf(path: Path): string {
    return ["payload", ...path.map(String)].join(".");
}

/** Each value of parsed JSON whose place in the schema's output holds something else, and what that is. */
export function* conversions(json: unknown, output: unknown, path: Path = []): Generator<[Path, unknown, unknown]> {
    if (!isObject(json) || !isObject(output)) {
        if (json !== output) yield [path, json, output];
        return;
    }
    for (const key of Array.isArray(json) ? json.keys() : Object.keys(json)) {
        if (json[key] !== output[key]) yield* conversions(json[key], output[key], [...path, key]);
    }
}

/** One path for each member, whatever the indexes of arrays on the way to it. */
export function samples(paths: readonly Path[]): Path[] {
    const shapeOf = (path: Path) => nameOf(path.filter((key) => typeof key !== "number"));
    return [...new Map(paths.map((path) => [shapeOf(path), path])).values()].slice(0, MAX_PROBES);
}
