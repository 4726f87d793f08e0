package tests;

import io.github.orderedoutbox.OutboxTesting;
import java.util.ArrayList;
import java.util.List;
import java.util.logging.Level;
import java.util.logging.LogRecord;
import java.util.logging.Logger;
import java.util.logging.StreamHandler;

/** What the package logs. */
final class Logs {
    private Logs() {}

    /** Returns a line with the level and the message for each warning or error. */
    static List<String> of(OutboxTesting.Action action) throws Exception {
        var lines = new ArrayList<String>();
        var handler = new StreamHandler() {
            @Override
            public void publish(LogRecord entry) {
                lines.add(entry.getLevel() + " " + entry.getMessage());
            }
        };
        Logger logger = Logger.getLogger("io.github.orderedoutbox");
        logger.setLevel(Level.WARNING);
        logger.addHandler(handler);
        try {
            action.run();
        } finally {
            logger.removeHandler(handler);
        }
        return lines;
    }
}
