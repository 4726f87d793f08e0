package io.github.orderedoutbox;

import java.time.DateTimeException;
import java.time.Instant;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.StreamReadConstraints;
import tools.jackson.core.json.JsonFactory;
import tools.jackson.core.type.TypeReference;
import tools.jackson.databind.json.JsonMapper;

/** The CloudEvents envelope of a message. The event's payload is the message's body, verbatim. */
record Envelope(String idempotencyKey, Event<Body> event) {
    // The data is only skipped here. A text body that looks like JSON must not meet Jackson's limits.
    private static final JsonMapper JSON = new JsonMapper(JsonFactory.builder()
            .streamReadConstraints(StreamReadConstraints.builder()
                    .maxNestingDepth(Integer.MAX_VALUE)
                    .maxNumberLength(Integer.MAX_VALUE)
                    .maxNameLength(Integer.MAX_VALUE)
                    .build())
            .build());

    private static final TypeReference<Map<String, String>> HEADERS = new TypeReference<>() {};

    // Starts each element of a JSON text sequence (RFC 7464). JSON cannot contain it unescaped.
    private static final String RECORD_SEPARATOR = "\u001e";

    static boolean isBatch(String body) {
        return body.startsWith(RECORD_SEPARATOR);
    }

    static List<Envelope> parseAll(String body) {
        if (!isBatch(body)) {
            return List.of(parse(body));
        }
        String[] elements = body.substring(1).split(RECORD_SEPARATOR, Batch.MAX_MESSAGES + 1);
        if (elements.length > Batch.MAX_MESSAGES) {
            throw new BadRequestException(
                    400, "the batch has more than " + Batch.MAX_MESSAGES + " messages: send fewer per request");
        }
        return Arrays.stream(elements).map(Envelope::parse).toList();
    }

    private static Envelope parse(String body) {
        try (JsonParser parser = JSON.createParser(body.toCharArray())) {
            var attributes = new HashMap<String, String>();
            require(parser.nextToken() == JsonToken.START_OBJECT);
            for (String name = parser.nextName(); !"data".equals(name); name = parser.nextName()) {
                if (name == null) {
                    require(parser.nextToken() == null);
                    byte[] bytes = Base64.getDecoder().decode(get(attributes, "data_base64"));
                    return of(attributes, new Body.Binary(get(attributes, "datacontenttype"), bytes));
                }
                if (parser.nextToken() == JsonToken.VALUE_STRING) {
                    attributes.put(name, parser.getString());
                }
                parser.skipChildren();
            }
            boolean isJson = get(attributes, "datacontenttype").equals("application/json");
            String data = readData(parser, body, isJson);
            boolean isNull = data.strip().equals("null");
            boolean isTombstone = isNull && headers(attributes).containsKey(Body.Tombstone.HEADER);
            return of(attributes, isTombstone ? new Body.Tombstone() : new Body.Text(data));
        } catch (JacksonException | DateTimeException | IllegalArgumentException _) {
            throw malformed();
        }
    }

    /** Relies on {@code data} being the last member. */
    private static String readData(JsonParser parser, String body, boolean isJson) {
        require(parser.nextToken() == JsonToken.VALUE_STRING || isJson);
        // The whitespace around the value belongs to the body.
        int start = body.lastIndexOf(':', (int) parser.currentTokenLocation().getCharOffset()) + 1;
        String data = isJson ? null : parser.getString();
        parser.skipChildren();
        require(parser.nextToken() == JsonToken.END_OBJECT && parser.nextToken() == null);
        return isJson ? body.substring(start, body.lastIndexOf('}')) : data;
    }

    private static Map<String, String> headers(Map<String, String> attributes) {
        Map<String, String> headers = JSON.readValue(get(attributes, "headers"), HEADERS);
        require(headers != null && !headers.containsValue(null));
        return Map.copyOf(headers);
    }

    private static Optional<Event.Cause> cause(Map<String, String> attributes) {
        String source = attributes.get("causationsource");
        String id = attributes.get("causationid");
        return source == null || id == null ? Optional.empty() : Optional.of(new Event.Cause(source, id));
    }

    private static Envelope of(Map<String, String> attributes, Body data) {
        return new Envelope(
                get(attributes, "idempotencykey"),
                new Event<>(
                        get(attributes, "id"),
                        get(attributes, "source"),
                        get(attributes, "type"),
                        get(attributes, "aggregatetype"),
                        get(attributes, "subject"),
                        Instant.parse(get(attributes, "time")),
                        headers(attributes),
                        Optional.ofNullable(attributes.get("traceparent")),
                        Optional.ofNullable(attributes.get("tracestate")),
                        cause(attributes),
                        data));
    }

    private static String get(Map<String, String> attributes, String name) {
        require(attributes.containsKey(name));
        return attributes.get(name);
    }

    private static void require(boolean condition) {
        if (!condition) {
            throw malformed();
        }
    }

    private static BadRequestException malformed() {
        return new BadRequestException(
                400, "the body is no envelope of the dispatcher: run it with --webhook-format cloudevents");
    }
}
