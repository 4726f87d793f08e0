package io.github.orderedoutbox.spring;

import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The properties below {@code ordered-outbox}.
 *
 * @param schema the schema of the outbox
 * @param transactionManager the name of its bean; required if there are several, or several data sources
 * @param inbox the settings of the inbox
 */
@ConfigurationProperties(prefix = "ordered-outbox", ignoreUnknownFields = false)
public record OutboxProperties(
        @DefaultValue("public") String schema,
        @DefaultValue("") String transactionManager,
        @DefaultValue InboxProperties inbox) {

    /**
     * The properties below {@code ordered-outbox.inbox}.
     *
     * @param schema the schema of the inbox
     * @param secrets the signing secret, or two during a rotation
     * @param timeout when a request gives up its transaction
     * @param path where Spring MVC serves the inbox
     * @param batching whether the handler asks for several events per request
     */
    public record InboxProperties(
            @DefaultValue("inbox") String schema,
            @DefaultValue List<String> secrets,
            @DefaultValue("10s") Duration timeout,
            @DefaultValue("/events") String path,
            @DefaultValue("true") boolean batching) {

        /** Omits the secrets. */
        @Override
        public String toString() {
            return "InboxProperties[schema=" + schema + ", timeout=" + timeout + ", path=" + path + ", batching="
                    + batching + "]";
        }
    }
}
