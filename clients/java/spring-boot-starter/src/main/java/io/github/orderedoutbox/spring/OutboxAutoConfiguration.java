package io.github.orderedoutbox.spring;

import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Inbox;
import io.github.orderedoutbox.Outbox;
import io.github.orderedoutbox.Response;
import java.nio.charset.StandardCharsets;
import java.util.List;
import javax.sql.DataSource;
import org.springframework.beans.factory.BeanFactoryUtils;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.web.servlet.function.RouterFunction;
import org.springframework.web.servlet.function.RouterFunctions;
import org.springframework.web.servlet.function.ServerResponse;

/** Provides an {@link OutboxTemplate}, and serves an {@link Inbox} if there is a {@link Handler} bean. */
@AutoConfiguration
@EnableConfigurationProperties(OutboxProperties.class)
public final class OutboxAutoConfiguration {
    OutboxAutoConfiguration() {}

    /** Does not take the primary bean: a wrong guess would put a change and its message into two transactions. */
    @Bean
    SpringTransactions orderedOutboxTransactions(OutboxProperties properties, ListableBeanFactory beans) {
        if (!properties.transactionManager().isEmpty()) {
            return new SpringTransactions(
                    beans.getBean(properties.transactionManager(), PlatformTransactionManager.class));
        }
        for (Class<?> type : List.of(DataSource.class, PlatformTransactionManager.class)) {
            var names = List.of(BeanFactoryUtils.beanNamesForTypeIncludingAncestors(beans, type));
            if (names.size() > 1) {
                throw new IllegalStateException("there are several beans of the type " + type.getSimpleName() + ", "
                        + names + ": set ordered-outbox.transaction-manager to the transaction manager of the"
                        + " database with the outbox or inbox");
            }
        }
        return new SpringTransactions(beans.getBean(PlatformTransactionManager.class));
    }

    @Bean
    OutboxTemplate orderedOutboxTemplate(OutboxProperties properties, SpringTransactions transactions) {
        return new OutboxTemplate(new Outbox(properties.schema()), transactions, true);
    }

    @Bean
    @ConditionalOnBean(Handler.class)
    Inbox orderedOutboxInbox(OutboxProperties properties, SpringTransactions transactions, List<Handler> handlers) {
        var settings = properties.inbox();
        if (settings.secrets().isEmpty()) {
            throw new IllegalStateException("the inbox has no secret: set ordered-outbox.inbox.secrets");
        }
        // Spring binds a placeholder that it cannot resolve as it is.
        if (settings.secrets().stream().anyMatch(secret -> secret.startsWith("${"))) {
            throw new IllegalStateException("ordered-outbox.inbox.secrets names a variable that is not set:"
                    + " set it, or run `. .outbox/env` for the secret of `outbox dev`");
        }
        var builder = Inbox.builder(transactions)
                .schema(settings.schema())
                .secrets(settings.secrets().toArray(String[]::new))
                .timeout(settings.timeout())
                .batching(settings.batching());
        handlers.forEach(builder::handler);
        return builder.build();
    }

    @Bean
    @ConditionalOnClass(name = "org.springframework.test.context.TestContext")
    OutboxTester orderedOutboxTester(
            OutboxProperties properties, SpringTransactions transactions, ListableBeanFactory beans) {
        return new OutboxTester(new Outbox(properties.schema()), beans, transactions, true);
    }

    @Bean
    SchemaCheck orderedOutboxSchemaCheck(
            OutboxProperties properties, SpringTransactions transactions, ConfigurableListableBeanFactory beans) {
        return new SchemaCheck(beans, transactions.dataSource(), new Outbox(properties.schema()));
    }

    @Configuration(proxyBeanMethods = false)
    @ConditionalOnClass(name = "org.springframework.web.servlet.function.RouterFunction")
    static class Mvc {
        /** Uses the servlet's streams, so that no message converter or exception handler changes a body. */
        @Bean
        @ConditionalOnBean(Handler.class)
        RouterFunction<ServerResponse> orderedOutboxRoute(OutboxProperties properties, Inbox inbox) {
            return RouterFunctions.route()
                    .POST(properties.inbox().path(), request -> {
                        var servlet = request.servletRequest();
                        return send(inbox.handle(servlet.getInputStream(), servlet::getHeader));
                    })
                    .build();
        }

        private static ServerResponse send(Response response) {
            return ServerResponse.status(response.status())
                    .headers(headers -> headers.setAll(response.headers()))
                    .build((_, servlet) -> {
                        servlet.getOutputStream().write(response.body().getBytes(StandardCharsets.UTF_8));
                        return null;
                    });
        }
    }
}
