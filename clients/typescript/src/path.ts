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

/** Every value of parsed JSON that the schema's output has a place for, with what is in that place. */
export function* pairs(json: unknown, output: unknown, path: Path = []): Generator<[Path, unknown, unknown]> {
    yield [path, json, output];
    if (!isObject(json) || !isObject(output)) return;
    for (const [key, value] of Array.isArray(json) ? json.entries() : Object.entries(json)) {
        yield* pairs(value, output[key], [...path, key]);
    }
}

/** One path for each member, whatever the indexes of arrays on the way to it. */
export function samples(paths: readonly Path[]): Path[] {
    const shapeOf = (path: Path) => nameOf(path.filter((key) => typeof key !== "number"));
    return [...new Map(paths.map((path) => [shapeOf(path), path])).values()].slice(0, MAX_PROBES);
}
