package io.github.orderedoutbox.spring;

import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.NoTransactionException;
import io.github.orderedoutbox.Outbox;
import java.sql.SQLException;
import java.util.List;
import java.util.Objects;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.support.SQLExceptionSubclassTranslator;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Writes messages in the current Spring transaction, whether of JPA or of JDBC. */
public final class OutboxTemplate {
    private final Outbox outbox;
    private final SpringTransactions transactions;
    private final boolean needsTransaction;

    OutboxTemplate(Outbox outbox, SpringTransactions transactions, boolean needsTransaction) {
        this.outbox = outbox;
        this.transactions = transactions;
        this.needsTransaction = needsTransaction;
    }

    /**
     * Returns a template that commits by itself if no transaction is open, for a message without another change. It
     * also accepts that a transaction of another {@code DataSource} is open.
     */
    public OutboxTemplate withoutTransaction() {
        return new OutboxTemplate(outbox, transactions, false);
    }

    /**
     * Writes a message, and returns its id. It throws the errors of {@link Outbox#enqueue}, or a
     * {@code DataAccessException}. A failed write marks the transaction rollback-only, so that the change cannot
     * commit without its message. JPA is flushed first, so that the changed rows are locked before the aggregate.
     *
     * @throws IllegalStateException if a transaction that this thread has suspended has locked the aggregate
     */
    public long enqueue(Message<?> message) {
        return enqueueAll(List.of(message)).getFirst();
    }

    /** Like {@link #enqueue}, for many messages in one statement. Returns their ids in the same order. */
    public List<Long> enqueueAll(List<? extends Message<?>> messages) {
        var template = new TransactionTemplate(transactions.manager());
        if (!transactions.isOpen()) {
            if (needsTransaction) {
                throw new NoTransactionException("no transaction of the outbox's database is open: enqueue in a"
                        + " @Transactional method that another bean calls, and not in an after-commit listener;"
                        + " or use withoutTransaction()");
            }
            template.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        }
        return template.execute(_ -> write(messages));
    }

    private List<Long> write(List<? extends Message<?>> messages) {
        // JPA would drop the change, and a driver that ignores the flag would commit the message.
        if (TransactionSynchronizationManager.isCurrentTransactionReadOnly()) {
            throw new NoTransactionException("the transaction is read-only: remove readOnly from @Transactional");
        }
        if (needsTransaction && transactions.hasSecondTransaction()) {
            throw new NoTransactionException("a transaction of another DataSource is open, whose changes would not"
                    + " commit with the message: write them through the outbox's DataSource. If it only reads, begin it"
                    + " first and read-only. If the message does not depend on it, use withoutTransaction()");
        }
        // Otherwise JPA locks the changed rows after the aggregate, and deadlocks with SQL that does the reverse.
        if (Jpa.canFlushEarly(transactions.manager())) {
            transactions.flush();
        }
        try {
            return transactions.enqueue(outbox, messages);
        } catch (SQLException error) {
            throw Objects.requireNonNullElseGet(
                    new SQLExceptionSubclassTranslator().translate("enqueue", null, error),
                    () -> new UncategorizedSQLException("enqueue", null, error));
        }
    }
}
