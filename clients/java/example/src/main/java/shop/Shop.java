package shop;

import io.github.orderedoutbox.FlywayMigration;
import io.github.orderedoutbox.Handler;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;

@SpringBootApplication
class Shop {
    static void main(String[] arguments) {
        SpringApplication.run(Shop.class, arguments);
    }

    @Bean
    FlywayMigration outboxMigration() {
        return FlywayMigration.outbox("2", "public", 68);
    }

    @Bean
    FlywayMigration inboxMigration() {
        return FlywayMigration.inbox("3", "inbox", 68);
    }

    @Bean
    Handler orderPaid(JdbcTemplate jdbc) {
        return Handler.of(OrderPaid.TYPE, (event, tx) -> {
            long cents = event.payload().cents();
            jdbc.update("INSERT INTO ledger VALUES (?, ?)", event.aggregateId(), cents);
        });
    }
}
