import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.SplittableRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;

/** Makes records with random keys. Each of its consumers reads the topic, and compares count and sum with them. */
class Records {
    static final int VALUE_BYTES = 500;
    static final int POOL_BYTES = 1 << 20;
    static final long PATIENCE_NS = 120_000_000_000L;

    final SplittableRandom random = new SplittableRandom(1);
    final byte[] pool = new byte[POOL_BYTES + VALUE_BYTES];
    final List<Reader> readers = new ArrayList<>();
    final String topic;
    long made;
    long madeSum;

    Records(Clients clients) {
        topic = clients.topic;
        random.nextBytes(pool);
        for (int number = 0; number < clients.number("consumers"); number++)
            readers.add(new Reader(clients.consumer(), topic, clients.number("partitions")));
    }

    /** The sum of this over all records does not depend on their order. */
    static long sumOf(byte[] key, byte[] value) {
        return ByteBuffer.wrap(key).getLong() * (ByteBuffer.wrap(value).getLong(value.length - 8) | 1);
    }

    synchronized ProducerRecord<byte[], byte[]> next() {
        byte[] key = ByteBuffer.allocate(8).putLong(random.nextLong()).array();
        int position = random.nextInt(POOL_BYTES);
        byte[] value = Arrays.copyOfRange(pool, position, position + VALUE_BYTES);
        made++;
        madeSum += sumOf(key, value);
        return new ProducerRecord<>(topic, key, value);
    }

    synchronized void waitUntilRead() {
        for (Reader reader : readers) reader.waitFor(made, madeSum);
    }

    void close() throws InterruptedException {
        for (Reader reader : readers) reader.consumer.wakeup();
        for (Reader reader : readers) reader.join();
    }

    static class Reader extends Thread {
        final KafkaConsumer<byte[], byte[]> consumer;
        final AtomicLong count = new AtomicLong();
        long sum; // published by the write to `count`

        Reader(KafkaConsumer<byte[], byte[]> consumer, String topic, int partitions) {
            this.consumer = consumer;
            List<TopicPartition> all = new ArrayList<>();
            for (int index = 0; index < partitions; index++) all.add(new TopicPartition(topic, index));
            consumer.assign(all);
            all.forEach(consumer::position);
            start();
        }

        @Override
        public void run() {
            try {
                while (true) {
                    int polled = 0;
                    for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofSeconds(1))) {
                        sum += sumOf(record.key(), record.value());
                        polled++;
                    }
                    count.addAndGet(polled);
                }
            } catch (WakeupException closed) {
                consumer.close();
            }
        }

        void waitFor(long wanted, long wantedSum) {
            long started = System.nanoTime();
            while (count.get() < wanted && System.nanoTime() - started < PATIENCE_NS) LockSupport.parkNanos(1_000_000);
            if (count.get() != wanted || sum != wantedSum)
                throw new IllegalStateException("the " + count + " records read differ from the " + wanted + " sent");
        }
    }
}
