// Reads a topic to its end with Java's own consumer, and prints one line of JSON for each record:
//
//     localstack/kafka java tests/kafka/java/ReadTopic.java BOOTSTRAP TOPIC
//
//     {"key":"7","partition":0,"java_partition":0,"value_base64":"e30=","headers":{"outbox-id":"1"}}
//
// `java_partition` is the partition that Java's producer chooses for the key. It and `key` are null
// for a record without a key, and `value_base64` is null for a tombstone. Keys and headers are read
// as UTF-8; of a repeated header, the last value counts. Each partition's records are in order.

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.internals.BuiltInPartitioner;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

final Duration TIMEOUT = Duration.ofMinutes(2);

void main(String[] arguments) {
    if (arguments.length != 2) {
        throw new IllegalArgumentException("usage: ReadTopic.java BOOTSTRAP TOPIC");
    }
    String topic = arguments[1];
    Map<String, Object> config =
            Map.of("bootstrap.servers", arguments[0], "allow.auto.create.topics", false);
    var bytes = new ByteArrayDeserializer();
    try (var consumer = new KafkaConsumer<>(config, bytes, bytes);
            var output = new PrintWriter(System.out, false, UTF_8)) {
        List<TopicPartition> partitions = consumer.partitionsFor(topic).stream()
                .map(partition -> new TopicPartition(topic, partition.partition()))
                .toList();
        if (partitions.isEmpty()) {
            throw new IllegalArgumentException("the topic " + topic + " does not exist");
        }
        consumer.assign(partitions);
        consumer.seekToBeginning(partitions);
        Map<TopicPartition, Long> ends = consumer.endOffsets(partitions);
        Instant deadline = Instant.now().plus(TIMEOUT);
        while (partitions.stream().anyMatch(each -> consumer.position(each) < ends.get(each))) {
            if (Instant.now().isAfter(deadline)) {
                throw new IllegalStateException("the topic was not read within " + TIMEOUT);
            }
            for (var record : consumer.poll(Duration.ofMillis(200))) {
                output.println(toJson(record, partitions.size()));
            }
        }
    }
}

ObjectNode toJson(ConsumerRecord<byte[], byte[]> record, int partitions) {
    byte[] key = record.key();
    byte[] value = record.value();
    ObjectNode json = JsonNodeFactory.instance.objectNode()
            .put("key", text(key))
            .put("partition", record.partition())
            .put("java_partition", key == null ? null : BuiltInPartitioner.partitionForKey(key, partitions))
            .put("value_base64", value == null ? null : Base64.getEncoder().encodeToString(value));
    ObjectNode headers = json.putObject("headers");
    for (Header header : record.headers()) {
        headers.put(header.key(), text(header.value()));
    }
    return json;
}

String text(byte[] bytes) {
    return bytes == null ? null : new String(bytes, UTF_8);
}
