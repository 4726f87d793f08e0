package io.github.orderedoutbox.spring;

import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutboxTesting;
import io.github.orderedoutbox.TestOptions;
import java.sql.Connection;
import java.util.function.Predicate;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;

/** {@link OutboxTesting} in the transaction of a Spring test. It is a bean if spring-test is on the class path. */
public final class OutboxTester {
    private final Outbox outbox;
    private final BeanFactory beans;
    private final SpringTransactions transactions;
    private final boolean rollbackCheck;

    OutboxTester(Outbox outbox, BeanFactory beans, SpringTransactions transactions, boolean rollbackCheck) {
        this.outbox = outbox;
        this.beans = beans;
        this.transactions = transactions;
        this.rollbackCheck = rollbackCheck;
    }

    /** Returns a tester with or without the search for writes outside the transaction. It is on by default. */
    public OutboxTester rollbackCheck(boolean isOn) {
        return new OutboxTester(outbox, beans, transactions, isOn);
    }

    /**
     * Asserts that the action enqueues exactly these messages. In a {@code @Transactional} test, only those of its
     * transaction count, which must have the change too and still be able to commit. Otherwise, all that are committed
     * during the action do.
     */
    public void assertEnqueues(OutboxTesting.Action action, Message<?>... expected) throws Exception {
        if (!transactions.isOpen()) {
            try (Connection connection = transactions.dataSource().getConnection()) {
                connection.setAutoCommit(true);
                OutboxTesting.assertEnqueues(connection, outbox, action, expected);
            }
            return;
        }
        boolean wasRollbackOnly = transactions.isRollbackOnly();
        OutboxTesting.Action flush = () -> {
            if (!transactions.isRollbackOnly()) {
                transactions.flush();
            } else if (!wasRollbackOnly && expected.length > 0) {
                throw new AssertionError("the action marked its transaction rollback-only, so no message would commit:"
                        + " do not catch the exception of a @Transactional method or of JPA");
            }
        };
        OutboxTesting.assertEnqueues(
                transactions.connection(), outbox, options(_ -> true).orm(flush, () -> {}), action, expected);
    }

    /**
     * Delivers the event to its handler twice, and throws what the handler throws. It joins the transaction of a
     * {@code @Transactional} test, and otherwise commits. First it rolls one delivery back, and fails if the database
     * of any {@code DataSource} bean has kept a write.
     */
    public void deliver(Message<?> message) throws Exception {
        TransactionStatus status = transactions.begin(TransactionDefinition.PROPAGATION_REQUIRED);
        try {
            deliver(message, status);
        } catch (Throwable error) {
            if (status.isNewTransaction()) {
                transactions.rollBack(status, error);
            } else {
                // The savepoint has undone the handler's writes, so the test can go on.
                Jpa.clear(transactions.manager());
            }
            throw error;
        }
        transactions.manager().commit(status);
    }

    private void deliver(Message<?> message, TransactionStatus status) throws Exception {
        Inbox handlers = beans.getBeanProvider(Inbox.class).getIfAvailable();
        if (handlers == null) {
            throw new IllegalStateException("the test's context has no inbox: include a Handler bean");
        }
        // The test's own entities belong before the savepoint.
        status.flush();
        boolean wasRollbackOnly = status.isRollbackOnly();
        OutboxTesting.Action flush = () -> {
            if (status.isRollbackOnly() && !wasRollbackOnly) {
                throw SpringTransactions.markedRollbackOnly();
            }
            transactions.flush();
        };
        Runnable undoTrial = rollbackCheck ? new TrialDelivery(transactions.manager())::undo : () -> {};
        try {
            OutboxTesting.deliver(
                    transactions.connection(),
                    handlers,
                    message,
                    options(other -> other != transactions.dataSource()).orm(flush, undoTrial::run));
        } finally {
            undoTrial.run();
        }
    }

    private TestOptions options(Predicate<DataSource> isWatched) {
        var dataSources = beans.getBeanProvider(DataSource.class).stream()
                .filter(isWatched)
                .toList();
        return new TestOptions().rollbackCheck(rollbackCheck).otherDatabases(dataSources);
    }
}
