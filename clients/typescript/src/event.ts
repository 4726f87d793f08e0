import type { StandardSchemaV1 } from "@standard-schema/spec";
import { mediaType } from "./binary.js";

/** How a message is sent. */
export interface MessageOptions {
    /** Up to six message attributes: one fewer with a binary body or in a handler, and one more if unordered. */
    readonly headers?: Readonly<Record<string, string>>;
    /** Do not send it before this time. Later messages of its aggregate wait too. */
    readonly availableAt?: Date;
    /** Like `availableAt`, but counted from the start of the transaction, by the database's clock. */
    readonly delayMs?: number;
    /** Send it without waiting for any other message. */
    readonly unordered?: boolean;
}

/** An event that is ready to be enqueued. {@link EventDefinition.message} makes one. */
export interface Message<Input = unknown> extends MessageOptions {
    readonly event: EventDefinition<Input, unknown>;
    readonly aggregateId: string;
    readonly payload: Input;
}

/** A kind of event. Producers pass an `Input`, and handlers get an `Output`. See {@link defineEvent}. */
export interface EventDefinition<Input, Output> {
    readonly type: string;
    readonly aggregateType: string;
    readonly payload: StandardSchemaV1<Input, Output> | "text" | "binary";
    /** Only a binary event has one. */
    readonly contentType?: string;
    /** False if a payload may arrive with another value. */
    readonly exact?: boolean;
    /** @internal */
    readonly acceptsTombstone: boolean;
    /** Makes a message. The aggregate id is the unit of ordering: `order-42`, not `42`. */
    message(aggregateId: string, payload: Input, options?: MessageOptions): Message<Input>;
    /**
     * The same event, for a handler that gets a Kafka tombstone as the payload `null`. For any other
     * handler, a tombstone is invalid. A message with `null` can be delivered in a test, but not enqueued.
     */
    orTombstone(): EventDefinition<Input | null, Output | null>;
}

/** The event whose handler enqueued another, as that handler got it. */
export interface Cause {
    readonly source: string;
    readonly id: string;
}

/** What a handler gets. */
export interface ReceivedEvent<Payload> {
    /** The producer's id. It is unique together with `source`, and need not be a number. */
    readonly id: string;
    readonly source: string;
    readonly type: string;
    readonly aggregateType: string;
    /** That of an unordered event ends in `#` and its id: see {@link enqueuedAggregateId}. */
    readonly aggregateId: string;
    /** When the producer's transaction started. */
    readonly time: Date;
    readonly headers: Readonly<Record<string, string>>;
    readonly traceparent: string | undefined;
    readonly tracestate: string | undefined;
    /** Absent unless a handler enqueued this event. */
    readonly cause?: Cause;
    readonly payload: Payload;
}

/** The aggregate id that the producer passed: `order-42`, even if an unordered event has `order-42#17`. */
export function enqueuedAggregateId({ id, aggregateId }: Pick<ReceivedEvent<unknown>, "id" | "aggregateId">): string {
    const digits = /^\d+/.exec(id)?.[0];
    return digits && aggregateId.endsWith(`#${digits}`) ? aggregateId.slice(0, -digits.length - 1) : aggregateId;
}

/** Defines an event whose JSON payload is validated by a Standard Schema, such as one of Zod. */
export function defineEvent<Input, Output>(definition: {
    type: string;
    aggregateType: string;
    payload: StandardSchemaV1<Input, Output>;
    /**
     * `enqueue` fails if a payload would arrive with another value. Pass false if that is
     * deliberate, as for a masked card number.
     */
    exact?: boolean;
}): EventDefinition<Input, Output>;
/** Defines an event whose body is text. */
export function defineEvent(definition: {
    type: string;
    aggregateType: string;
    payload: "text";
}): EventDefinition<string, string>;
/** Defines an event whose body is bytes of a content type, such as `application/x-protobuf`. */
export function defineEvent(definition: {
    type: string;
    aggregateType: string;
    payload: "binary";
    contentType: string;
}): EventDefinition<Uint8Array, Uint8Array>;
export function defineEvent({
    type,
    aggregateType,
    payload,
    contentType,
    exact,
}: Fields): EventDefinition<unknown, unknown> {
    if (![type, aggregateType].every((name) => typeof name === "string" && name !== "")) {
        throw new TypeError("an event needs a type and an aggregateType");
    }
    if (payload !== "text" && payload !== "binary" && typeof payload?.["~standard"]?.validate !== "function") {
        throw new TypeError(
            `the payload of ${type} must be a Standard Schema, such as z.object(...), or "text" or "binary"`,
        );
    }
    if (payload === "binary" && !mediaType(contentType)) {
        throw new TypeError(`${type} needs a contentType, such as application/x-protobuf`);
    }
    if (payload !== "binary" && contentType !== undefined) {
        throw new TypeError(`${type} has a contentType: remove it, or use payload: "binary"`);
    }
    return define(
        { type, aggregateType, payload, ...(contentType && { contentType }), ...(exact === false && { exact }) },
        false,
    );
}

type Fields = Pick<EventDefinition<unknown, unknown>, "type" | "aggregateType" | "payload" | "contentType" | "exact">;

function define(fields: Fields, acceptsTombstone: boolean): EventDefinition<unknown, unknown> {
    const event: EventDefinition<unknown, unknown> = {
        ...fields,
        acceptsTombstone,
        message: (aggregateId, value, options) => ({ ...options, event, aggregateId, payload: value }),
        orTombstone: () => define(fields, true),
    };
    // Keeps the validator's internals out of logs and of a failed assertion's diff.
    const hidden = { enumerable: false };
    return Object.defineProperties(event, {
        payload: hidden,
        acceptsTombstone: hidden,
        message: hidden,
        orTombstone: hidden,
    });
}
