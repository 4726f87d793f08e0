package io.github.orderedoutbox.spring;

import jakarta.persistence.EntityManager;
import javax.sql.DataSource;
import org.hibernate.FlushMode;
import org.hibernate.Session;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;

/** Everything that needs the optional dependencies on JPA and Hibernate. */
final class Jpa {
    private static final boolean IS_PRESENT = isPresent("org.springframework.orm.jpa.JpaTransactionManager");
    private static final boolean HAS_HIBERNATE = isPresent("org.hibernate.Session");

    private Jpa() {}

    /** Returns null for any other kind of manager. */
    static DataSource dataSource(PlatformTransactionManager manager) {
        return IS_PRESENT && manager instanceof JpaTransactionManager jpa ? jpa.getDataSource() : null;
    }

    /** Forgets the loaded entities and their unflushed changes, which a rollback to a savepoint does not. */
    static void clear(PlatformTransactionManager manager) {
        if (hasContext(manager)) {
            Context.of(manager).entities().clear();
        }
    }

    /** Returns whether Hibernate keeps a connection for the next transaction, as it does with open-session-in-view. */
    static boolean hasIdleConnection(PlatformTransactionManager manager) {
        return hasContext(manager)
                && Context.of(manager).isHibernate()
                && Hibernate.hasIdleConnection(Context.of(manager));
    }

    /**
     * With open-session-in-view, Hibernate keeps its connection until the request ends. This gives it back, so that
     * what the pool does to a connection between two requests also happens between two events.
     */
    static void releaseConnection(PlatformTransactionManager manager) {
        if (hasIdleConnection(manager)) {
            Hibernate.releaseConnection(Context.of(manager));
        }
    }

    /** Returns whether the commit would flush, and a flush is possible now. In an entity listener, it is not. */
    static boolean canFlushEarly(PlatformTransactionManager manager) {
        return hasContext(manager) && Context.of(manager).canFlushEarly();
    }

    /**
     * Gives the transaction an empty persistence context, and returns what discards it again. The test's own entities
     * thus stay managed and unchanged. Without Hibernate, they are detached instead.
     */
    static Runnable useScratchContext(PlatformTransactionManager manager) {
        return hasContext(manager) && Context.of(manager).isHibernate()
                ? Hibernate.useChildSession(Context.of(manager))
                : () -> clear(manager);
    }

    private static boolean hasContext(PlatformTransactionManager manager) {
        return IS_PRESENT
                && manager instanceof JpaTransactionManager jpa
                && TransactionSynchronizationManager.hasResource(jpa.getResourceFactory());
    }

    private static boolean isPresent(String name) {
        return ClassUtils.isPresent(name, Jpa.class.getClassLoader());
    }

    /** The persistence context of this thread. */
    private record Context(Object factory, EntityManagerHolder holder) {
        static Context of(PlatformTransactionManager manager) {
            Object factory = ((JpaTransactionManager) manager).getResourceFactory();
            return new Context(factory, (EntityManagerHolder) TransactionSynchronizationManager.getResource(factory));
        }

        EntityManager entities() {
            return holder.getEntityManager();
        }

        boolean isHibernate() {
            return HAS_HIBERNATE && entities().getDelegate() instanceof Session;
        }

        boolean canFlushEarly() {
            boolean isInCallback = StackWalker.getInstance()
                    .walk(frames -> frames.map(StackWalker.StackFrame::getClassName)
                            .anyMatch(name ->
                                    name.startsWith("org.hibernate.") || name.startsWith("org.eclipse.persistence.")));
            return !isInCallback && !(isHibernate() && Hibernate.flushesManually(this));
        }

        void bind(EntityManagerHolder other) {
            TransactionSynchronizationManager.unbindResource(factory);
            TransactionSynchronizationManager.bindResource(factory, other);
        }
    }

    private static final class Hibernate {
        static boolean flushesManually(Context context) {
            return context.entities().unwrap(Session.class).getHibernateFlushMode() == FlushMode.MANUAL;
        }

        static boolean hasIdleConnection(Context context) {
            var session = context.entities().unwrap(SharedSessionContractImplementor.class);
            // A transaction around the request needs its connection. It is suspended, so no event uses that one.
            return !session.isTransactionInProgress()
                    && session.getJdbcCoordinator().getLogicalConnection().isPhysicallyConnected();
        }

        static void releaseConnection(Context context) {
            var session = context.entities().unwrap(SharedSessionContractImplementor.class);
            session.getJdbcCoordinator().getLogicalConnection().manualDisconnect();
        }

        static Runnable useChildSession(Context context) {
            Session child = context.entities()
                    .unwrap(Session.class)
                    .sessionWithOptions()
                    .connection()
                    .openSession();
            context.bind(new ActiveHolder(child));
            return () -> {
                context.bind(context.holder());
                child.clear();
                child.close();
            };
        }
    }

    private static final class ActiveHolder extends EntityManagerHolder {
        ActiveHolder(EntityManager entities) {
            super(entities);
            setTransactionActive(true);
            setSynchronizedWithTransaction(true);
        }
    }
}
