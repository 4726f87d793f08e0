package io.github.orderedoutbox.spring;

import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.TransactionRunner;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.WeakHashMap;
import javax.sql.DataSource;
import org.springframework.jdbc.UncategorizedSQLException;
import org.springframework.jdbc.datasource.ConnectionHolder;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.ConfigurableTransactionManager;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The transactions of the one transaction manager whose database has the outbox and the inbox. */
final class SpringTransactions implements TransactionRunner {
    private static final System.Logger LOG = System.getLogger(SpringTransactions.class.getName());

    private final PlatformTransactionManager manager;
    private final DataSource dataSource;

    // In an after-commit callback, Spring still reports the transaction as active, and lets code join it.
    private final Set<Object> ended = Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

    private final OrderGuards guards = new OrderGuards();

    SpringTransactions(PlatformTransactionManager manager) {
        this.manager = manager;
        dataSource =
                manager instanceof DataSourceTransactionManager jdbc ? jdbc.getDataSource() : Jpa.dataSource(manager);
        if (dataSource == null) {
            throw new IllegalStateException(manager.getClass().getSimpleName() + " does not expose a JDBC transaction:"
                    + " set ordered-outbox.transaction-manager to a JdbcTransactionManager or JpaTransactionManager");
        }
        ((ConfigurableTransactionManager) manager).addListener(new EndListener());
    }

    PlatformTransactionManager manager() {
        return manager;
    }

    DataSource dataSource() {
        return dataSource;
    }

    /** Returns whether this thread is in a transaction of the manager that can still commit. */
    boolean isOpen() {
        Object holder = TransactionSynchronizationManager.getResource(dataSource);
        if (holder == null || ended.contains(holder)) {
            return false;
        }
        // A connection is also bound while only another manager has a transaction.
        try {
            manager.commit(begin(TransactionDefinition.PROPAGATION_MANDATORY));
            return true;
        } catch (IllegalTransactionStateException _) {
            return false;
        }
    }

    Connection connection() {
        if (TransactionSynchronizationManager.getResource(dataSource) instanceof ConnectionHolder holder) {
            return holder.getConnection();
        }
        throw new IllegalStateException("the JpaDialect does not expose its JDBC connection: use HibernateJpaDialect");
    }

    List<Long> enqueue(Outbox outbox, List<? extends Message<?>> messages) throws SQLException {
        return guards.enqueue(
                TransactionSynchronizationManager.getResource(dataSource), connection(), outbox, messages);
    }

    /** Returns whether this thread also has a transaction that can write on another data source. */
    boolean hasSecondTransaction() {
        Object own = TransactionSynchronizationManager.getResource(dataSource);
        return TransactionSynchronizationManager.getResourceMap().values().stream()
                .anyMatch(
                        resource -> resource != own && resource instanceof ConnectionHolder holder && canWrite(holder));
    }

    private static boolean canWrite(ConnectionHolder holder) {
        try {
            return holder.getConnectionHandle() != null
                    && !holder.getConnection().getAutoCommit()
                    && !holder.getConnection().isReadOnly();
        } catch (SQLException _) {
            return false;
        }
    }

    // A status that only joins a transaction needs no commit.
    boolean isRollbackOnly() {
        return begin(TransactionDefinition.PROPAGATION_MANDATORY).isRollbackOnly();
    }

    void flush() {
        begin(TransactionDefinition.PROPAGATION_MANDATORY).flush();
    }

    TransactionStatus begin(int propagation) {
        return manager.getTransaction(new DefaultTransactionDefinition(propagation));
    }

    /**
     * A controller or an interceptor may have set a tenant or a role on the connection that Hibernate keeps. A second
     * event would lack that on another connection, and on this one it would inherit the first handler's settings.
     */
    @Override
    public boolean allowsSeveralEvents() {
        return !Jpa.hasIdleConnection(manager);
    }

    /** Suspends the transaction of a filter or an interceptor, which would commit after the response. */
    @Override
    public void run(Work work) throws Exception {
        if (!work.isFirstOfRequest()) {
            Jpa.releaseConnection(manager);
        }
        TransactionStatus status = begin(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
        var commit = new Commit(work, status);
        try {
            // With open-session-in-view, the persistence context outlives a transaction.
            // Before the first event, it can have the unflushed changes of a filter or a controller.
            if (!work.isFirstOfRequest()) {
                Jpa.clear(manager);
            }
            work.apply(connection());
            if (status.isRollbackOnly()) {
                throw markedRollbackOnly();
            }
            status.flush();
            TransactionSynchronizationManager.registerSynchronization(commit);
        } catch (Throwable error) {
            rollBack(status, error);
            throw error;
        }
        try {
            manager.commit(status);
        } catch (RuntimeException | Error error) {
            if (!commit.hasSucceeded) {
                throw error;
            }
            // Reporting a failure would contradict the record, and make a gate.
            LOG.log(Level.ERROR, "the event is applied, but an after-commit callback failed and is not retried", error);
        }
    }

    void rollBack(TransactionStatus status, Throwable cause) {
        try {
            manager.rollback(status);
        } catch (RuntimeException lost) {
            cause.addSuppressed(lost);
        }
    }

    static IllegalStateException markedRollbackOnly() {
        return new IllegalStateException("the handler returned, but its transaction is marked rollback-only:"
                + " do not catch the exception of a @Transactional method or of JPA");
    }

    /** Is registered last, so that it also verifies the work of the handler's before-commit callbacks. */
    private final class Commit implements TransactionSynchronization {
        private final Work work;
        private final TransactionStatus status;
        private boolean hasSucceeded;

        Commit(Work work, TransactionStatus status) {
            this.work = work;
            this.status = status;
        }

        @Override
        public void beforeCommit(boolean readOnly) {
            if (status.isRollbackOnly()) {
                throw markedRollbackOnly();
            }
            status.flush();
            try {
                work.verify(connection());
            } catch (SQLException error) {
                throw new UncategorizedSQLException("verifying the transaction", null, error);
            }
        }

        @Override
        public void afterCompletion(int result) {
            hasSucceeded = result == STATUS_COMMITTED;
        }
    }

    private final class EndListener implements TransactionExecutionListener {
        @Override
        public void afterBegin(TransactionExecution transaction, Throwable failure) {
            ended.remove(TransactionSynchronizationManager.getResource(dataSource));
        }

        @Override
        public void beforeCommit(TransactionExecution transaction) {
            if (transaction.isNewTransaction()) {
                Object holder = TransactionSynchronizationManager.getResource(dataSource);
                ended.add(holder);
                guards.release(holder);
            }
        }

        @Override
        public void beforeRollback(TransactionExecution transaction) {
            beforeCommit(transaction);
        }
    }
}
