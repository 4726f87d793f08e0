package io.github.orderedoutbox;

import java.time.Duration;
import java.util.Arrays;
import java.util.List;

/** Handles the messages of one request in order. A single message is a batch of one. */
final class Batch {
    static final int MAX_MESSAGES = 100;

    // This bounds how long a result waits for later messages.
    private static final Duration START_WINDOW = Duration.ofMillis(250);

    private final List<Delivery> deliveries;
    private final Duration timeout;
    private final long start = System.nanoTime();

    Batch(List<Delivery> deliveries, Duration timeout) {
        this.deliveries = deliveries;
        this.timeout = timeout;
    }

    /** Returns a result for each message, or null for one that was not started. */
    List<Response> run(TransactionRunner transactions, boolean allowsSeveral) {
        var results = new Response[deliveries.size()];
        for (int index = 0; index < results.length; index++) {
            results[index] = new Attempt(this, deliveries.get(index), index == 0).run(transactions);
            // If a later message hung, the dispatcher would never learn of this one's failure.
            if (results[index].status() != 204 || !allowsSeveral || !canStartAnother()) {
                break;
            }
        }
        return Arrays.asList(results);
    }

    Duration timeout() {
        return timeout;
    }

    Duration remaining() {
        return timeout.minusNanos(System.nanoTime() - start);
    }

    private boolean canStartAnother() {
        return System.nanoTime() - start < Math.min(START_WINDOW.toNanos(), timeout.toNanos() / 2)
                && !Thread.currentThread().isInterrupted();
    }
}
