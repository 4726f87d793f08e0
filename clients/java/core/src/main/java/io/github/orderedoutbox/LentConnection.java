package io.github.orderedoutbox;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.util.Optional;

/** The connection as a handler sees it: it cannot end the transaction, or outlive the call. */
final class LentConnection implements InvocationHandler, AutoCloseable {
    private final Connection target;
    private final Event<?> event;
    private volatile boolean isReturned;

    LentConnection(Connection target, Event<?> event) {
        this.target = target;
        this.event = event;
    }

    /** The event for whose handler this connection was lent, if it was. */
    static Optional<Event<?>> eventOf(Connection tx) {
        return Proxy.isProxyClass(tx.getClass()) && Proxy.getInvocationHandler(tx) instanceof LentConnection lent
                ? Optional.of(lent.event)
                : Optional.empty();
    }

    Connection proxy() {
        return (Connection)
                Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {Connection.class}, this);
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
        String name = method.getName();
        if (name.equals("close")) {
            // Libraries close what they are given.
            return null;
        }
        if (name.equals("equals")) {
            return proxy == arguments[0];
        }
        if (isReturned && method.getDeclaringClass() != Object.class) {
            throw new NoTransactionException("the handler's transaction has ended: finish all work before returning");
        }
        if (name.equals("commit")
                || name.equals("rollback") && arguments == null
                || name.equals("setAutoCommit") && (boolean) arguments[0]) {
            throw new IllegalStateException(
                    "a handler must not call " + name + "(): return to commit, or throw to roll back");
        }
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException error) {
            throw error.getCause();
        }
    }

    @Override
    public void close() {
        isReturned = true;
    }
}
