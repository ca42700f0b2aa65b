import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A member of the group "g" on the topic "t": GroupMember BOOTSTRAP NAME PROTOCOL.
 * consumer_processes.py describes its output. It leaves the group when it gets a line of input.
 */
public class GroupMember implements ConsumerRebalanceListener {
    private final String name;

    GroupMember(String name) {
        this.name = name;
    }

    private void report(String event, Object subject) {
        System.out.print(name + " " + event + " " + subject + "\n");
        System.out.flush();
    }

    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(each -> report("takes", each.partition()));
    }

    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        partitions.forEach(each -> report("gives", each.partition()));
    }

    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        partitions.forEach(each -> report("loses", each.partition()));
    }

    public static void main(String[] arguments) throws Exception {
        GroupMember member = new GroupMember(arguments[1]);
        Map<String, Object> config = new java.util.HashMap<>(Map.of(
            "bootstrap.servers", arguments[0],
            "client.id", arguments[1],
            "group.id", "g",
            "group.protocol", arguments[2],
            "auto.offset.reset", "earliest",
            "fetch.max.wait.ms", 50));
        if (arguments[2].equals("classic")) {
            config.put("heartbeat.interval.ms", 100);
        }
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"), member);
            while (System.in.available() == 0) {
                consumer.poll(Duration.ofMillis(50)).forEach(record -> member.report("reads", record.value()));
            }
        }
    }
}
