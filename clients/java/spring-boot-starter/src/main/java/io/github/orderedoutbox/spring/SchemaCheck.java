package io.github.orderedoutbox.spring;

import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.OutdatedSchemaException;
import io.github.orderedoutbox.UnlistedEventTypeException;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.DataSource;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;

/**
 * Checks the schemas at startup, after Flyway. A missing migration is only logged, since it may run later. A handler
 * whose events would be discarded stops the start.
 */
record SchemaCheck(ConfigurableListableBeanFactory beans, DataSource dataSource, Outbox outbox)
        implements SmartInitializingSingleton {
    private static final System.Logger LOG = System.getLogger(SchemaCheck.class.getName());

    private interface Check {
        void run(Connection connection) throws SQLException;
    }

    @Override
    public void afterSingletonsInstantiated() {
        // A service that only handles events has the template too, but no outbox.
        if (beans.getDependentBeans("orderedOutboxTemplate").length > 0) {
            report(outbox::checkSchema);
        }
        if (beans.containsBean("orderedOutboxInbox")) {
            report(beans.getBean("orderedOutboxInbox", Inbox.class)::checkSchema);
        }
    }

    private void report(Check check) {
        try (Connection connection = dataSource.getConnection()) {
            check.run(connection);
        } catch (UnlistedEventTypeException error) {
            throw error;
        } catch (OutdatedSchemaException error) {
            LOG.log(Level.ERROR, error.getMessage());
        } catch (SQLException | RuntimeException error) {
            LOG.log(Level.WARNING, "the schema cannot be checked at startup, so it is checked on first use", error);
        }
    }
}
