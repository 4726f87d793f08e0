package io.github.orderedoutbox;

import java.sql.SQLException;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/** An exception with its causes, since frameworks wrap the one that matters. */
final class Failure {
    // Causes can form a cycle.
    private static final int MAX_CAUSES = 32;

    private final List<Throwable> chain;

    Failure(Throwable error) {
        chain = Stream.iterate(error, Objects::nonNull, Throwable::getCause)
                .limit(MAX_CAUSES)
                .toList();
    }

    <T extends Throwable> Optional<T> find(Class<T> type) {
        return all(type).findFirst();
    }

    boolean isLostConnection() {
        return sqlStates().anyMatch(state -> state.startsWith("08") || state.startsWith("57P"));
    }

    boolean isRejectedByDatabase() {
        return sqlStates().findAny().isPresent() && !isLostConnection();
    }

    /** Returns {@code Type: message}, and the root cause if the message does not repeat it. */
    String describe() {
        String text = describe(chain.getFirst());
        Throwable root = chain.getLast();
        boolean isRepeated = chain.size() == 1 || text.contains(String.valueOf(root.getMessage()));
        return isRepeated ? text : text + "; caused by " + describe(root);
    }

    private static String describe(Throwable error) {
        String type = error.getClass().getSimpleName();
        return error.getMessage() == null ? type : type + ": " + error.getMessage();
    }

    private Stream<String> sqlStates() {
        return all(SQLException.class).map(SQLException::getSQLState).filter(Objects::nonNull);
    }

    private <T> Stream<T> all(Class<T> type) {
        return chain.stream().filter(type::isInstance).map(type::cast);
    }
}
