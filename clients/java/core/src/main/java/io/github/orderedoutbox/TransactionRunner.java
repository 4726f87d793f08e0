package io.github.orderedoutbox;

import java.sql.Connection;
import java.sql.SQLException;

/** Lets a framework own the transactions of an {@link Inbox}. The Spring Boot starter implements it. */
@FunctionalInterface
public interface TransactionRunner {
    /**
     * Begins a new transaction, calls {@link Work#apply} and {@link Work#verify}, and commits. Returns only if the
     * commit succeeded. After any exception, it rolls back and rethrows. A batch calls it once for each event.
     */
    void run(Work work) throws Exception;

    /**
     * Returns whether the request that starts in this thread may apply several events. The default is true. Return
     * false if only the first would get a connection that the caller has prepared, for example with a tenant. The inbox
     * then leaves a batch's other events to later requests, and asks the dispatcher for single ones.
     */
    default boolean allowsSeveralEvents() {
        return true;
    }

    /** The work of one transaction. */
    interface Work {
        /**
         * Returns whether the event to apply is its request's first. Before any other, clear an ORM whose state
         * outlives a transaction.
         */
        default boolean isFirstOfRequest() {
            return true;
        }

        /** Applies the event. */
        void apply(Connection connection) throws Exception;

        /** Throws if the transaction must not commit. Call it last, after an ORM has flushed. */
        void verify(Connection connection) throws SQLException;
    }
}
