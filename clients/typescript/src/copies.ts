// A process can load this package more than once: as an ES module and as CommonJS, in several
// bundles, or again after a hot reload. All copies must act as one.

/** The one value of this name in the process. Other releases share it too, so rename it if its type changes. */
export function shared<T>(name: string, create: () => T): T {
    const key = Symbol.for(`ordered-outbox.${name}`);
    if (!(key in globalThis)) Object.defineProperty(globalThis, key, { value: create() });
    return Reflect.get(globalThis, key);
}

/** Makes `instanceof` accept the instances of every copy of the class. */
export function shareClass(type: { prototype: object }, name: string): void {
    const mark = Symbol.for(`ordered-outbox.${name}`);
    Object.defineProperty(type.prototype, mark, { value: true });
    Object.defineProperty(type, Symbol.hasInstance, {
        value(this: unknown, value: unknown): boolean {
            // An application's subclass inherits this method, and must match only its own instances.
            return this === type ? mark in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
        },
    });
}
