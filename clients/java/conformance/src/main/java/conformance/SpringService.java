package conformance;

import io.github.orderedoutbox.Event;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.spring.OutboxTemplate;
import jakarta.persistence.EntityManager;
import java.sql.Connection;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.annotation.Bean;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.RouterFunctions;
import org.springframework.web.servlet.function.ServerResponse;

/** Spring MVC: with JPA under open-session-in-view, or with JdbcTemplate alone in the profile spring-jdbc. */
class SpringService extends Contract {
    @EnableAutoConfiguration
    static class Boot {}

    @Autowired
    private OutboxTemplate outbox;

    @Autowired
    private JdbcTemplate jdbc;

    @Autowired
    private TransactionTemplate transactions;

    @Autowired(required = false)
    private EntityManager entities;

    static void main(String[] arguments) {
        var service = new SpringService();
        var application = new SpringApplication(Boot.class);
        ApplicationContextInitializer<GenericApplicationContext> beans = context -> {
            context.registerBean("springService", SpringService.class, () -> service);
            List<Handler> handlers = service.handlers();
            handlers.forEach(handler ->
                    context.registerBean("handler" + handlers.indexOf(handler), Handler.class, () -> handler));
        };
        application.addInitializers(beans);
        application.run(arguments);
    }

    @Bean
    static DataSource dataSource() {
        return pool();
    }

    @Bean
    RouterFunction<ServerResponse> routes() {
        return RouterFunctions.route()
                .GET("/health", _ -> ServerResponse.ok().body(jdbc.queryForObject("SELECT 'ok'", String.class)))
                .POST(
                        "/produce",
                        request -> ServerResponse.ok()
                                .body(produce(request.servletRequest().getInputStream())))
                .build();
    }

    @Override
    void book(Connection tx, Event<?> event, String value) {
        if (entities == null) {
            jdbc.update(INSERT_ENTRY, event.aggregateId(), event.id(), value);
        } else {
            entities.persist(new Entry(event.aggregateId(), event.id(), value));
        }
    }

    @Override
    void execute(Connection tx, String sql, Object... parameters) {
        // The suite expects what was booked to be written before an early commit, and before a new tenant or role.
        if (entities != null && (sql.equals("COMMIT") || sql.startsWith("SET "))) {
            entities.flush();
        }
        jdbc.update(sql, parameters);
    }

    @Override
    void enqueue(Connection tx, Message<?> message) {
        outbox.enqueue(message);
    }

    @Override
    List<Long> produce(String order, String mode, List<Message<?>> messages) {
        if (mode.equals("outside") || mode.equals("allowed")) {
            jdbc.update(INSERT_ORDER, order);
            return (mode.equals("allowed") ? outbox.withoutTransaction() : outbox).enqueueAll(messages);
        }
        if (mode.equals("ignoring")) {
            swallow(() -> transactions.executeWithoutResult(_ -> {
                jdbc.update(INSERT_ORDER, order);
                swallow(() -> outbox.enqueueAll(messages));
            }));
            return List.of();
        }
        return transactions.execute(status -> {
            jdbc.execute(LOCK_TIMEOUT);
            jdbc.update(INSERT_ORDER, order);
            if (mode.equals("rollback")) {
                status.setRollbackOnly();
            }
            return calls(mode, messages).stream()
                    .flatMap(call -> outbox.enqueueAll(call).stream())
                    .toList();
        });
    }
}
