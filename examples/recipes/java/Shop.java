import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/** The connections have auto-commit off: the caller commits. */
class Shop {
    private static final ObjectMapper JSON = new ObjectMapper();

    /** Returns the id of the order. Commit soon: until then, other orders of this customer wait. */
    static int placeOrder(Connection connection, String customer, int cents) throws SQLException, IOException {
        int id;
        try (var insert = connection.prepareStatement("INSERT INTO orders (customer, cents) VALUES (?, ?) RETURNING id")) {
            insert.setString(1, customer);
            insert.setInt(2, cents);
            id = first(insert.executeQuery()).getInt(1);
        }
        // JDBC sends a String as varchar, which is no jsonb without the cast
        var enqueue = "SELECT messages.outbox_enqueue('customer', ?, 'OrderPlaced', ?::jsonb)";
        try (var message = connection.prepareStatement(enqueue)) {
            message.setString(1, customer);
            message.setString(2, JSON.writeValueAsString(Map.of("id", id, "cents", cents)));
            message.execute();
        }
        return id;
    }

    /** Takes a message as ReceiveMessage returns it. Whatever the result, commit and delete it from the queue. */
    static String applyOrder(Connection connection, JsonNode message) throws SQLException, IOException {
        var customer = message.at("/Attributes/MessageGroupId").asText();
        var call = "SELECT messages.outbox_deduplicate('billing', ?, ?, ?, ?, ?)";
        try (var deduplicate = connection.prepareStatement(call)) {
            deduplicate.setString(1, message.at("/Attributes/MessageDeduplicationId").asText());
            deduplicate.setString(2, message.at("/MessageAttributes/aggregate-type/StringValue").asText());
            deduplicate.setString(3, customer);
            deduplicate.setLong(4, message.at("/MessageAttributes/outbox-id/StringValue").asLong());
            deduplicate.setString(5, message.toString());
            var result = first(deduplicate.executeQuery()).getString(1);
            if (!result.equals("new")) return result;
        }
        var add = "INSERT INTO spent VALUES (?, ?) ON CONFLICT (customer) DO UPDATE SET cents = spent.cents + excluded.cents";
        try (var spent = connection.prepareStatement(add)) {
            spent.setString(1, customer);
            spent.setInt(2, JSON.readTree(message.get("Body").asText()).get("cents").asInt());
            spent.execute();
        }
        return "new";
    }

    /** Late messages that an operator has admitted. Apply them before each receive. */
    static List<String> admitted(Connection connection) throws SQLException {
        var messages = new ArrayList<String>();
        try (var query = connection.prepareStatement("SELECT message FROM messages.outbox_admitted('billing')")) {
            var rows = query.executeQuery();
            while (rows.next()) messages.add(rows.getString(1));
        }
        connection.commit();
        return messages;
    }

    private static void consume(Connection connection, String message) throws SQLException, IOException {
        var result = applyOrder(connection, JSON.readTree(message));
        connection.commit();
        System.out.println(result);
    }

    static Connection connect() throws SQLException {
        var connection = DriverManager.getConnection(System.getenv("JDBC_URL"));
        connection.setAutoCommit(false);
        return connection;
    }

    private static ResultSet first(ResultSet rows) throws SQLException {
        rows.next();
        return rows;
    }

    /** `place` places three orders; `consume` applies messages from standard input, one in each line. */
    public static void main(String[] arguments) throws Exception {
        try (var connection = connect()) {
            if (arguments[0].equals("place")) {
                for (var cents : new int[] {100, 200, 300}) {
                    placeOrder(connection, "customer-7", cents);
                    connection.commit();
                }
                return;
            }
            for (var message : admitted(connection)) consume(connection, message);
            var lines = new BufferedReader(new InputStreamReader(System.in));
            for (var line = lines.readLine(); line != null; line = lines.readLine()) {
                consume(connection, line);
            }
        }
    }
}
