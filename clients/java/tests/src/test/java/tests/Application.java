package tests;

import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.OutboxTesting;
import jakarta.servlet.Filter;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/** A service with open-session-in-view, whose handler each test sets. */
@SpringBootApplication(proxyBeanMethods = false)
class Application {
    static final AtomicReference<Handler.Function<Fixture.Paid>> FUNCTION = new AtomicReference<>();

    static class Service {
        @Transactional
        public void run(OutboxTesting.Action action) throws Exception {
            action.run();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void runSeparately(OutboxTesting.Action action) throws Exception {
            action.run();
        }

        @Transactional(readOnly = true)
        public void read(OutboxTesting.Action action) throws Exception {
            action.run();
        }
    }

    /** Without auto-commit, which would otherwise reveal that no transaction is open. */
    @Bean
    DataSource dataSource() {
        var pool = Database.newPool();
        pool.setAutoCommit(false);
        return pool;
    }

    @Bean
    Service service() {
        return new Service();
    }

    @Bean
    Handler paid() {
        return Handler.of(Fixture.PAID, (event, tx) -> FUNCTION.get().apply(event, tx));
    }

    /** With {@code ?filter}, wraps the request in a transaction that fails after the response. */
    @Bean
    Filter transactionalFilter(PlatformTransactionManager manager) {
        return (request, response, chain) -> {
            if (request.getParameter("filter") == null) {
                chain.doFilter(request, response);
                return;
            }
            var status = manager.getTransaction(new DefaultTransactionDefinition());
            try {
                chain.doFilter(request, response);
            } finally {
                manager.rollback(status);
            }
        };
    }
}
