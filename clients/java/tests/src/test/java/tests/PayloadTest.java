package tests;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.orderedoutbox.EventType;
import io.github.orderedoutbox.Handler;
import io.github.orderedoutbox.Response;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import tools.jackson.databind.PropertyNamingStrategies;
import tools.jackson.databind.json.JsonMapper;

class PayloadTest extends Fixture {
    enum Kind {
        CARD
    }

    record Loose(
            Optional<String> name,
            Optional<Integer> count,
            Optional<Double> ratio,
            Optional<Kind> kind,
            Optional<Map<String, Long>> sums) {}

    record Exact(BigDecimal totalAmount, Instant paidAt, double rate) {}

    record Local(OffsetDateTime at) {}

    private final List<Object> seen = new ArrayList<>();

    private <T> Response send(EventType<T> type, Request request) throws IOException {
        return request.sendTo(builder()
                .handler(Handler.of(type, (event, _) -> seen.add(event.payload())))
                .build());
    }

    private Response send(Class<?> type, String json) throws IOException {
        return send(EventType.json("Paid", "account", type), request(json.replace('\'', '"'), "{}"));
    }

    @Test
    void aTimeKeepsItsOffset() throws IOException {
        send(Local.class, "{'at': '2026-01-01T00:30:00+02:00'}");
        assertThat(seen).containsExactly(new Local(OffsetDateTime.parse("2026-01-01T00:30:00+02:00")));
    }

    @ParameterizedTest
    @ValueSource(
            strings = {
                "null",
                "{'name': 77}",
                "{'name': true}",
                "{'count': '77'}",
                "{'count': ''}",
                "{'count': 7777777777}",
                "{'ratio': 9007199254740993}",
                "{'ratio': 1e400}",
                "{'kind': 0}",
                "{'sums': {'77': 'x'}}"
            })
    void nothingIsCoerced(String json) throws IOException {
        Response response = send(Loose.class, json);
        assertThat(response.status()).isEqualTo(422);
        assertThat(response.body()).doesNotContain("77");
    }

    @Test
    void optionalAndUnknownMembersPass() throws IOException {
        send(Loose.class, "{'name': null, 'ratio': 1e30, 'other': 1}");
        assertThat(seen)
                .containsExactly(new Loose(
                        Optional.empty(), Optional.empty(), Optional.of(1e30), Optional.empty(), Optional.empty()));
    }

    @Test
    void aMissingMemberIsNamed() throws IOException {
        assertThat(send(Paid.class, "{}").body()).contains("Paid at cents");
    }

    @Test
    void anUnusableClassIsRetried() throws IOException {
        Response response = send(Runnable.class, "{}");
        assertThat(response.status()).isEqualTo(500);
        assertThat(response.body()).contains("make it a record");
    }

    @Test
    void aCustomMapperKeepsItsNaming() throws IOException {
        var mapper = JsonMapper.builder()
                .propertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE)
                .build();
        String json = """
                {"total_amount": 9007199254740993.10, "paid_at": "1970-01-01T00:00:00Z", "rate": 2}""";
        send(EventType.json("Paid", "account", Exact.class, mapper), request(json, "{}"));
        assertThat(seen).containsExactly(new Exact(new BigDecimal("9007199254740993.10"), Instant.EPOCH, 2));
    }

    @Test
    void textMayExceedJacksonsLimits() throws IOException {
        var texts = List.of("7".repeat(2000), "[".repeat(2000) + "]".repeat(2000));
        for (String text : texts) {
            send(EventType.text("Paid", "account"), request('"' + text + '"', "{\"outbox:body\": \"text\"}"));
        }
        assertThat(seen).isEqualTo(texts);
    }
}
