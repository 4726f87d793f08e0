package io.github.orderedoutbox;

import java.io.IOException;
import java.io.Writer;
import java.lang.reflect.Array;
import java.util.AbstractMap.SimpleEntry;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.IntStream;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.json.JsonMapper;

/** Pairs the elements of a map, collection or array with their decoded copies, in linear time. */
record Elements(JsonMapper mapper, Comparison comparison) {
    // These allow a complete search among 60 elements, and a few passes over any number.
    private static final int SEARCH_STEPS = 2000;
    private static final int SEARCH_STEPS_PER_ELEMENT = 4;
    private static final int MAX_JSON_CHARACTERS = 1000;

    /** Returns the path of the first difference, such as {@code .lines.*.cents}. */
    interface Comparison {
        Optional<String> difference(Object sent, Object read);
    }

    static boolean areSequences(Object sent, Object read) {
        return isSequence(sent) && isSequence(read);
    }

    static int size(Object sequence) {
        return sequence instanceof Collection<?> collection ? collection.size() : Array.getLength(sequence);
    }

    /** The keys of a map are data, so the path hides them. */
    Optional<String> ofMaps(Map<?, ?> sent, Map<?, ?> read) {
        var rest = new LinkedHashMap<Object, Object>(read);
        var unpaired = new ArrayList<Object>();
        for (var entry : sent.entrySet()) {
            if (!rest.containsKey(entry.getKey())) {
                unpaired.add(new SimpleEntry<>(entry));
                continue;
            }
            Optional<String> found = comparison.difference(entry.getValue(), rest.remove(entry.getKey()));
            if (found.isPresent()) {
                return found.map(path -> ".*" + path);
            }
        }
        return new Elements(mapper, this::ofEntries)
                .ofUnordered(unpaired, List.copyOf(rest.entrySet()))
                .map(path -> ".*" + path);
    }

    Optional<String> ofSequences(Object sent, Object read) {
        boolean isUnordered = read instanceof Collection && !(read instanceof List);
        Optional<String> found =
                isUnordered ? ofUnordered(items(sent), items(read)) : ofOrdered(items(sent), items(read));
        return found.map(path -> ".*" + path);
    }

    private Optional<String> ofEntries(Object sent, Object read) {
        if (sent instanceof Map.Entry<?, ?> left && read instanceof Map.Entry<?, ?> right) {
            return comparison
                    .difference(left.getKey(), right.getKey())
                    .or(() -> comparison.difference(left.getValue(), right.getValue()));
        }
        return comparison.difference(sent, read);
    }

    private Optional<String> ofOrdered(List<?> sent, List<?> read) {
        for (int index = 0; index < Math.min(sent.size(), read.size()); index++) {
            Optional<String> found = comparison.difference(sent.get(index), read.get(index));
            if (found.isPresent()) {
                return found;
            }
        }
        return Optional.empty();
    }

    /** A copy usually has the JSON of its original, so only the other elements need a search. */
    private Optional<String> ofUnordered(List<?> sent, List<?> read) {
        var copies = new HashMap<String, LinkedList<Object>>();
        read.forEach(copy ->
                copies.computeIfAbsent(json(copy), _ -> new LinkedList<>()).add(copy));
        var unpaired = new ArrayList<Object>();
        for (Object item : sent) {
            LinkedList<Object> alike = copies.getOrDefault(json(item), new LinkedList<>());
            if (!alike.isEmpty()
                    && comparison.difference(item, alike.getFirst()).isEmpty()) {
                alike.removeFirst();
            } else {
                unpaired.add(item);
            }
        }
        var rest = new LinkedList<Object>();
        copies.values().forEach(rest::addAll);
        return search(unpaired, rest, read.isEmpty() ? null : read.getFirst());
    }

    /**
     * Gives up rather than take quadratic time, and then reports no difference.
     *
     * @param survivor stands in for a missing copy, since a set merges copies that have become equal
     */
    private Optional<String> search(List<?> sent, LinkedList<Object> copies, Object survivor) {
        long steps = SEARCH_STEPS + (long) SEARCH_STEPS_PER_ELEMENT * copies.size();
        for (var items = sent.iterator(); items.hasNext() && steps >= 0; ) {
            Object item = items.next();
            boolean isPaired = false;
            for (var candidates = copies.iterator(); candidates.hasNext() && !isPaired; steps--) {
                isPaired = comparison.difference(item, candidates.next()).isEmpty();
                if (isPaired) {
                    candidates.remove();
                }
            }
            Optional<String> found = isPaired
                    ? Optional.empty()
                    : comparison.difference(item, copies.isEmpty() ? survivor : copies.getFirst());
            if (found.isPresent()) {
                return found;
            }
        }
        return Optional.empty();
    }

    /** Returns only the start of long JSON, because an element that refers to its owner includes all its siblings. */
    private String json(Object item) {
        var text = new StringBuilder();
        try {
            mapper.writeValue(new BoundedWriter(text), item);
        } catch (JacksonException _) {
            // What was written so far still tells most elements apart.
        }
        return text.toString();
    }

    private static boolean isSequence(Object value) {
        return value instanceof Collection || value.getClass().isArray();
    }

    private static List<?> items(Object sequence) {
        return sequence instanceof Collection<?> collection
                ? new ArrayList<>(collection)
                : IntStream.range(0, Array.getLength(sequence))
                        .mapToObj(index -> Array.get(sequence, index))
                        .toList();
    }

    private static final class BoundedWriter extends Writer {
        private final StringBuilder text;

        BoundedWriter(StringBuilder text) {
            this.text = text;
        }

        @Override
        public void write(char[] characters, int offset, int length) throws IOException {
            text.append(characters, offset, length);
            if (text.length() > MAX_JSON_CHARACTERS) {
                throw new IOException("the limit is reached");
            }
        }

        @Override
        public void flush() {}

        @Override
        public void close() {}
    }
}
