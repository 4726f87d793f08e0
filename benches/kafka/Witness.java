// The benchmark's view of the broker. It stays running, so that no JVM starts during a measurement.
// Usage: localstack/kafka java Witness.java BOOTSTRAP. Reads one command a line, and ends each
// response with an empty line:
//
//     create TOPIC, delete TOPIC
//     count TOPIC    prints the number of records
//     read TOPIC     prints each record: key, the payload's `version` and `at`, and append time

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

final int PARTITIONS = 6;
final ObjectMapper JSON = new ObjectMapper();

void main(String[] arguments) throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", arguments[0]);
    var text = new StringDeserializer();
    try (var admin = Admin.create(config);
            var consumer = new KafkaConsumer<>(config, text, text);
            var input = new Scanner(System.in);
            var output = new PrintWriter(System.out)) {
        while (input.hasNext()) {
            String command = input.next();
            String topic = input.next();
            switch (command) {
                case "create" -> admin.createTopics(List.of(newTopic(topic))).all().get();
                case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
                case "count" -> output.println(count(consumer, topic));
                case "read" -> read(consumer, topic, output);
                default -> throw new IllegalArgumentException("unknown command " + command);
            }
            output.println();
            output.flush();
        }
    }
}

NewTopic newTopic(String name) {
    return new NewTopic(name, PARTITIONS, (short) 1)
            .configs(Map.of("message.timestamp.type", "LogAppendTime"));
}

List<TopicPartition> partitions(String topic) {
    return IntStream.range(0, PARTITIONS).mapToObj(n -> new TopicPartition(topic, n)).toList();
}

long count(KafkaConsumer<String, String> consumer, String topic) {
    return consumer.endOffsets(partitions(topic)).values().stream().reduce(0L, Long::sum);
}

void read(KafkaConsumer<String, String> consumer, String topic, PrintWriter output)
        throws IOException {
    consumer.assign(partitions(topic));
    consumer.seekToBeginning(partitions(topic));
    for (long left = count(consumer, topic); left > 0; ) {
        var records = consumer.poll(Duration.ofSeconds(30));
        if (records.isEmpty()) {
            throw new IOException("the broker did not return the last " + left + " records");
        }
        for (var record : records) {
            JsonNode payload = JSON.readTree(record.value());
            output.println(record.key() + " " + payload.get("version").asLong() + " "
                    + payload.get("at").asLong() + " " + record.timestamp());
        }
        left -= records.count();
    }
    consumer.unsubscribe();
}
