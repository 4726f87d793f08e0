package io.github.orderedoutbox;

import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * Takes the connection away from a handler that runs too long. PostgreSQL's timeouts miss one that keeps running short
 * statements, and free no place in the pool.
 */
final class Watchdog {
    private static final ScheduledThreadPoolExecutor TIMER = timer();

    private final Connection connection;
    private final Future<?> alarm;
    private boolean isStopped;

    Watchdog(Connection connection, Duration delay) {
        this.connection = connection;
        this.alarm = TIMER.schedule(this::abort, delay.toNanos(), TimeUnit.NANOSECONDS);
    }

    /** Afterwards, the connection is never touched, so that another request can have it. */
    synchronized void stop() {
        isStopped = true;
        alarm.cancel(false);
    }

    private synchronized void abort() {
        if (isStopped) {
            return;
        }
        try (connection) {
            connection.abort(Runnable::run);
        } catch (SQLException error) {
            // A pool fails to reset the aborted connection, and discards it.
            Inbox.LOG.log(Level.DEBUG, "closing the connection of a handler that timed out", error);
        }
    }

    private static ScheduledThreadPoolExecutor timer() {
        // Not a virtual thread, which would wait behind handlers that occupy every carrier.
        var threads =
                Thread.ofPlatform().name("ordered-outbox-timeout").daemon().factory();
        var timer = new ScheduledThreadPoolExecutor(1, threads);
        timer.setRemoveOnCancelPolicy(true);
        timer.setKeepAliveTime(1, TimeUnit.MINUTES);
        timer.allowCoreThreadTimeOut(true);
        return timer;
    }
}
