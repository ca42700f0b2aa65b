import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * {@code TransactionSteps BOOTSTRAP} writes the numbers 1 to 4 as records and as offsets of the group "steps", and
 * commits the odd ones. After each call it prints the call's name and waits for a byte on standard input.
 */
public final class TransactionSteps {
    public static void main(String[] words) throws Exception {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", words[0], "transactional.id", "steps", "reconnect.backoff.max.ms", 100,
            "transaction.timeout.ms", 600_000);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            after("init");
            for (int number = 1; number <= 4; number++) {
                producer.beginTransaction();
                producer.send(new ProducerRecord<>("orders", Integer.toString(number))).get();
                after("send");
                producer.sendOffsetsToTransaction(
                    Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(number)),
                    new ConsumerGroupMetadata("steps"));
                after("offsets");
                if (number % 2 == 1)
                    producer.commitTransaction();
                else
                    producer.abortTransaction();
                after("end");
            }
        }
    }

    private static void after(String step) throws Exception {
        System.out.println(step);
        System.in.read();
    }
}
