package conformance;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.github.orderedoutbox.Event;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Message;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.Response;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Executors;
import javax.sql.DataSource;

/** Plain JDBC, served by the JDK's HTTP server. */
final class JdbcService extends Contract {
    private final DataSource pool = pool();
    private final Outbox outbox = new Outbox("messages");

    static void main() throws IOException, SQLException {
        // Otherwise the body of a response waits for the delayed ACK of its headers.
        System.setProperty("sun.net.httpserver.nodelay", "true");
        new JdbcService().serve();
    }

    private void serve() throws IOException, SQLException {
        pool.getConnection().close();
        var builder = Inbox.builder(pool)
                .schema(System.getenv("HANDLER_SCHEMA"))
                .secrets(System.getenv("WEBHOOK_SECRETS").split(" "))
                .timeout(Duration.ofMillis(1500));
        handlers().forEach(builder::handler);
        Inbox inbox = builder.build();
        var server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(System.getenv("PORT"))), 0);
        server.createContext("/health", exchange -> send(exchange, 200, "ok"));
        server.createContext("/events", exchange -> {
            Response response = inbox.handle(exchange.getRequestBody(), exchange.getRequestHeaders()::getFirst);
            response.headers().forEach(exchange.getResponseHeaders()::set);
            send(exchange, response.status(), response.body());
        });
        server.createContext("/produce", exchange -> {
            try {
                send(exchange, 200, produce(exchange.getRequestBody()));
            } catch (SQLException error) {
                send(exchange, 500, error.toString());
            }
        });
        server.setExecutor(Executors.newVirtualThreadPerTaskExecutor());
        server.start();
    }

    private static void send(HttpExchange exchange, int status, String body) throws IOException {
        byte[] bytes = body.getBytes(StandardCharsets.UTF_8);
        try (exchange) {
            exchange.sendResponseHeaders(status, bytes.length == 0 ? -1 : bytes.length);
            if (bytes.length > 0) {
                exchange.getResponseBody().write(bytes);
            }
        }
    }

    @Override
    void book(Connection tx, Event<?> event, String value) throws SQLException {
        execute(tx, INSERT_ENTRY, event.aggregateId(), event.id(), value);
    }

    @Override
    void execute(Connection tx, String sql, Object... parameters) throws SQLException {
        try (var statement = tx.prepareStatement(sql)) {
            for (int index = 0; index < parameters.length; index++) {
                statement.setObject(index + 1, parameters[index]);
            }
            statement.execute();
        }
    }

    @Override
    void enqueue(Connection tx, Message<?> message) throws SQLException {
        outbox.enqueue(tx, message);
    }

    @Override
    List<Long> produce(String order, String mode, List<Message<?>> messages) throws SQLException {
        // The pool rolls back what is not committed.
        try (Connection connection = pool.getConnection()) {
            if (mode.equals("outside") || mode.equals("allowed")) {
                execute(connection, INSERT_ORDER, order);
                return (mode.equals("allowed") ? outbox.withoutTransaction() : outbox).enqueueAll(connection, messages);
            }
            connection.setAutoCommit(false);
            execute(connection, LOCK_TIMEOUT);
            execute(connection, INSERT_ORDER, order);
            if (mode.equals("ignoring")) {
                swallow(() -> outbox.enqueueAll(connection, messages));
                swallow(connection::commit);
                return List.of();
            }
            var ids = new ArrayList<Long>();
            for (List<Message<?>> call : calls(mode, messages)) {
                ids.addAll(outbox.enqueueAll(connection, call));
            }
            if (!mode.equals("rollback")) {
                connection.commit();
            }
            return ids;
        }
    }
}
