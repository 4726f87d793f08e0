package io.github.orderedoutbox.spring;

import io.github.orderedoutbox.LockTimeoutException;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Outbox;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/**
 * The aggregates that each open transaction of a thread has locked. If one waits for a transaction that it has
 * suspended, PostgreSQL sees no deadlock, and both would hang.
 */
final class OrderGuards {
    private final ThreadLocal<Map<Object, Set<String>>> locked = ThreadLocal.withInitial(IdentityHashMap::new);

    List<Long> enqueue(Object transaction, Connection tx, Outbox outbox, List<? extends Message<?>> messages)
            throws SQLException {
        List<String> aggregates = messages.stream()
                .filter(Message::ordered)
                .map(Message::aggregateId)
                .toList();
        Optional<String> contested = locked.get().entrySet().stream()
                .filter(other -> other.getKey() != transaction)
                .flatMap(other -> aggregates.stream().filter(other.getValue()::contains))
                .findFirst();
        List<Long> ids = contested.isPresent()
                ? enqueueOrGiveUp(tx, outbox, messages, contested.get())
                : outbox.enqueueAll(tx, messages);
        locked.get().computeIfAbsent(transaction, _ -> new HashSet<>()).addAll(aggregates);
        return ids;
    }

    void release(Object transaction) {
        locked.get().remove(transaction);
        if (locked.get().isEmpty()) {
            locked.remove();
        }
    }

    /** Still tries, because a rollback to a savepoint may have released the lock. */
    private static List<Long> enqueueOrGiveUp(
            Connection tx, Outbox outbox, List<? extends Message<?>> messages, String aggregateId) throws SQLException {
        String callers = replaceLockTimeout(tx, "500ms");
        try {
            List<Long> ids = outbox.enqueueAll(tx, messages);
            replaceLockTimeout(tx, callers);
            return ids;
        } catch (LockTimeoutException error) {
            throw new IllegalStateException(
                    "a transaction that this thread has suspended has enqueued for the aggregate " + aggregateId
                            + ", so this one would wait forever: enqueue both messages in one transaction, without"
                            + " REQUIRES_NEW or NOT_SUPPORTED, or make this one unordered()",
                    error);
        }
    }

    private static String replaceLockTimeout(Connection tx, String value) throws SQLException {
        try (var statement =
                tx.prepareStatement("SELECT current_setting('lock_timeout'), set_config('lock_timeout', ?, true)")) {
            statement.setString(1, value);
            try (var row = statement.executeQuery()) {
                row.next();
                return row.getString(1);
            }
        }
    }
}
