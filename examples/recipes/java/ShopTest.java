import static org.junit.Assert.assertEquals;

import java.sql.DriverManager;
import org.junit.Test;

public class ShopTest {
    @Test
    public void anOrderLeadsToItsMessage() throws Exception {
        try (var connection = DriverManager.getConnection(System.getenv("TEST_JDBC_URL"))) {
            connection.setAutoCommit(false); // rolled back at the end
            var order = Shop.placeOrder(connection, "customer-8", 1999);
            var read = "SELECT event_type || ' ' || (payload->>'id') FROM messages.outbox ORDER BY id";
            var messages = connection.createStatement().executeQuery(read);
            messages.next();
            assertEquals("OrderPlaced " + order, messages.getString(1));
        }
    }
}
