import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes transactions until a line comes on its standard input:
 * {@code TransactionWriter BOOTSTRAP TOPIC PARTITIONS TRANSACTIONAL_ID FIRST_NUMBER PER_SECOND}.
 *
 * <p>Prints a line when a transaction begins, one when it ends, and one for each committed offset that it reads:
 * {@code begin SECONDS NUMBER RECORDS HAS_OFFSET}, {@code end OUTCOME} and {@code offset OFFSET}. Record i of transaction n has the value "ID:n:i:" and lies in partition (n + i) % PARTITIONS. Some transactions commit their
 * number as the offset of the group with the name of the transactional id.
 */
public final class TransactionWriter {
    private static final int ATTEMPTS = 12;
    private static final int OFFSET_READ_EVERY = 10;

    private static String topic;
    private static int partitions;
    private static String id;
    private static int number;

    public static void main(String[] words) throws Exception {
        String bootstrap = words[0];
        topic = words[1];
        partitions = Integer.parseInt(words[2]);
        id = words[3];
        number = Integer.parseInt(words[4]);
        int pauseMs = 1000 / Integer.parseInt(words[5]);
        Random random = new Random(number);
        try (KafkaConsumer<String, String> reader = reader(bootstrap)) {
            while (System.in.available() == 0) {
                KafkaProducer<String, String> producer = producer(bootstrap);
                try {
                    repeat(producer::initTransactions);
                    while (System.in.available() == 0) {
                        Thread.sleep(pauseMs);
                        write(producer, reader, random);
                        if (number % OFFSET_READ_EVERY == 0)
                            readOffset(reader);
                    }
                } catch (KafkaException | IllegalStateException useless) {
                    System.err.println(useless);
                } finally {
                    producer.close(Duration.ZERO);
                }
            }
        }
    }

    private static KafkaProducer<String, String> producer(String bootstrap) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrap, "transactional.id", id,
            "transaction.timeout.ms", 15_000, "request.timeout.ms", 5000, "max.block.ms", 10_000,
            "delivery.timeout.ms", 60_000, "metadata.max.age.ms", 5000, "reconnect.backoff.max.ms", 1000));
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    private static KafkaConsumer<String, String> reader(String bootstrap) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", id,
            "isolation.level", "read_committed", "enable.auto.commit", false, "request.timeout.ms", 5000);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    /** Until the first request to commit it is certain that the transaction is not committed. */
    private static void write(
        KafkaProducer<String, String> producer, KafkaConsumer<String, String> reader, Random random) {
        int transaction = number++;
        int records = 1 + random.nextInt(8);
        boolean hasOffset = random.nextInt(10) < 4;
        boolean commits = random.nextInt(10) < 8;
        System.out.println("begin " + System.nanoTime() / 1e9 + " " + transaction + " " + records + " " + hasOffset);
        String outcome = "aborted";
        try {
            producer.beginTransaction();
            for (int i = 0; i < records; i++)
                producer.send(new ProducerRecord<>(topic, (transaction + i) % partitions, null,
                    id + ":" + transaction + ":" + i + ":"));
            if (hasOffset)
                producer.sendOffsetsToTransaction(
                    Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(transaction)),
                    reader.groupMetadata());
            if (commits) {
                outcome = "unknown";
                repeat(producer::commitTransaction);
                outcome = "committed";
            } else {
                if (transaction % 4 != 0)
                    producer.flush(); // an abort drops the records that are not sent yet
                repeat(producer::abortTransaction);
            }
        } catch (KafkaException error) {
            repeat(producer::abortTransaction); // throws after a fatal error
            outcome = "aborted";
        } finally {
            System.out.println("end " + outcome);
        }
    }

    /** A call that has taken too long may be repeated, and goes on where it was. */
    private static void repeat(Runnable call) {
        for (int attempt = 1;; attempt++) {
            try {
                call.run();
                return;
            } catch (TimeoutException late) {
                if (attempt == ATTEMPTS)
                    throw late;
            }
        }
    }

    private static void readOffset(KafkaConsumer<String, String> reader) {
        try {
            TopicPartition partition = new TopicPartition(topic, 0);
            OffsetAndMetadata found = reader.committed(Set.of(partition), Duration.ofSeconds(5)).get(partition);
            System.out.println("offset " + (found == null ? -1 : found.offset()));
        } catch (KafkaException unreachable) {
            System.err.println(unreachable);
        }
    }
}
