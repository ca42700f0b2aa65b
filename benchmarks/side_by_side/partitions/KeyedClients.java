import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.WakeupException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's Java producer with random keys, and one consumer that reads all records. Both have their default settings,
 * except for linger.ms=5. Each line of the standard input is a command, and gets one line as its response:
 *
 * <pre>
 * connect BOOTSTRAP TOPIC PARTITIONS READS   READS is false for a producer without a consumer
 * run SECONDS RATE WINDOW                    records per second and unacknowledged records, 0 for no limit
 * close
 * </pre>
 *
 * The response to a run is JSON. A run ends when all its records are acknowledged and read. The latency is that from
 * the schedule to the acknowledgement.
 */
public class KeyedClients {
    static final int VALUE_BYTES = 500;
    static final int POOL_BYTES = 1 << 20;
    static final int LATENCY_SAMPLES = 1 << 20;
    static final long PATIENCE_NS = 120_000_000_000L;

    final SplittableRandom random = new SplittableRandom(1);
    final byte[] pool = new byte[POOL_BYTES + VALUE_BYTES];
    final String topic;
    final KafkaProducer<byte[], byte[]> producer;
    final Reader reader;
    long sent;
    long sentSum;

    KeyedClients(String bootstrap, String topic, int partitions, boolean reads) {
        random.nextBytes(pool);
        this.topic = topic;
        producer = new KafkaProducer<>(Map.of("bootstrap.servers", bootstrap, "acks", "all", "linger.ms", "5"),
            new ByteArraySerializer(), new ByteArraySerializer());
        producer.partitionsFor(topic);
        reader = reads ? new Reader(bootstrap, topic, partitions) : null;
    }

    /** The sum of this over all records does not depend on their order. */
    static long sumOf(byte[] key, byte[] value) {
        return ByteBuffer.wrap(key).getLong() * (ByteBuffer.wrap(value).getLong(value.length - 8) | 1);
    }

    static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    String run(double seconds, long rate, int window) {
        Semaphore room = new Semaphore(window > 0 ? window : Integer.MAX_VALUE);
        int[] latenciesUs = new int[LATENCY_SAMPLES];
        long cpu = cpuNanos(), started = System.nanoTime(), end = started + (long) (seconds * 1e9), count = 0;
        for (long due = started; due < end; ) {
            for (long wait; (wait = due - System.nanoTime()) > 0; ) LockSupport.parkNanos(wait);
            send(room, due, latenciesUs, (int) (count++ % LATENCY_SAMPLES));
            due = rate > 0 ? started + count * 1_000_000_000L / rate : System.nanoTime();
        }
        producer.flush();
        if (reader != null) reader.waitFor(sent, sentSum);
        double took = (System.nanoTime() - started) / 1e9, spent = (cpuNanos() - cpu) / 1e9;
        int[] sorted = Arrays.copyOf(latenciesUs, (int) Math.min(count, LATENCY_SAMPLES));
        Arrays.sort(sorted);
        return "{\"records\": " + count + ", \"bytes\": " + count * VALUE_BYTES + ", \"seconds\": " + took
            + ", \"client_cpu_seconds\": " + spent + ", \"latency_us\": {\"p50\": " + sorted[sorted.length / 2]
            + ", \"p99\": " + sorted[(int) (sorted.length * 0.99)] + ", \"p999\": "
            + sorted[(int) (sorted.length * 0.999)] + "}}";
    }

    void send(Semaphore room, long due, int[] latenciesUs, int sample) {
        room.acquireUninterruptibly();
        byte[] key = ByteBuffer.allocate(8).putLong(random.nextLong()).array();
        int position = random.nextInt(POOL_BYTES);
        byte[] value = Arrays.copyOfRange(pool, position, position + VALUE_BYTES);
        sent++;
        sentSum += sumOf(key, value);
        producer.send(new ProducerRecord<>(topic, key, value), (metadata, error) -> {
            if (error != null) fail(error);
            latenciesUs[sample] = (int) ((System.nanoTime() - due) / 1000);
            room.release();
        });
    }

    void close() throws InterruptedException {
        producer.close();
        if (reader != null) {
            reader.consumer.wakeup();
            reader.join();
        }
    }

    static class Reader extends Thread {
        final KafkaConsumer<byte[], byte[]> consumer;
        final AtomicLong count = new AtomicLong();
        long sum; // published by the write to `count`

        Reader(String bootstrap, String topic, int partitions) {
            consumer = new KafkaConsumer<>(Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest"),
                new ByteArrayDeserializer(), new ByteArrayDeserializer());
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

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        java.io.PrintStream responses = System.out;
        System.setOut(System.err); // for the log of the clients
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        KeyedClients clients = null;
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            String response = "done";
            switch (words[0]) {
                case "connect" -> clients =
                    new KeyedClients(words[1], words[2], Integer.parseInt(words[3]), Boolean.parseBoolean(words[4]));
                case "run" -> response =
                    clients.run(Double.parseDouble(words[1]), Long.parseLong(words[2]), Integer.parseInt(words[3]));
                case "close" -> clients.close();
                default -> throw new IllegalArgumentException(line);
            }
            responses.println(response);
        }
        Runtime.getRuntime().halt(0);
    }
}
