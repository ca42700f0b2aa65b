import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.StringReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's Java clients under one load: a producer that sends by a schedule, and the consumers of `Records`. They have
 * their default settings, except for linger.ms=5 and those of the load. The latency is that from the schedule to the
 * acknowledgement.
 *
 * Each line of the standard input is a command, and gets one line as its response:
 *
 * <pre>
 * connect OPTIONS           key=value with tabs between them. A key with a dot is a setting of the clients
 * run SECONDS RATE RECORDS  records per second, and at most so many in all; 0 for no limit
 * close
 * use NAME                  the next commands are for this set of clients; the other sets stay connected
 * </pre>
 *
 * The response to a run is JSON. A run ends when all its records are acknowledged and read.
 */
public class Clients {
    static final int LATENCY_SAMPLES = 1 << 21;

    final Properties options;
    final String topic;
    final KafkaProducer<byte[], byte[]> producer;
    final Records records;

    Clients(Properties options) {
        this.options = options;
        topic = options.getProperty("topic");
        Map<String, Object> settings = settings("linger.ms", "5");
        producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        producer.partitionsFor(topic);
        records = new Records(this);
    }

    int number(String option) {
        return Integer.parseInt(options.getProperty(option));
    }

    Map<String, Object> settings(String ownKey, String ownValue) {
        Map<String, Object> all = new HashMap<>(Map.of(ownKey, ownValue));
        for (String key : options.stringPropertyNames()) if (key.contains(".")) all.put(key, options.get(key));
        return all;
    }

    KafkaConsumer<byte[], byte[]> consumer() {
        Map<String, Object> settings = settings("auto.offset.reset", "earliest");
        return new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    /** Returns the number of records, and fills `latenciesUs` as a ring. */
    long work(long endNanos, long rate, long maxRecords, int[] latenciesUs) {
        long started = System.nanoTime(), count = 0;
        for (long due = started; due < endNanos && (maxRecords == 0 || count < maxRecords); ) {
            for (long wait; (wait = due - System.nanoTime()) > 0; ) LockSupport.parkNanos(wait);
            send(due, latenciesUs, (int) (count++ % LATENCY_SAMPLES));
            due = rate > 0 ? started + count * 1_000_000_000L / rate : System.nanoTime();
        }
        producer.flush();
        records.waitUntilRead();
        return count;
    }

    void send(long due, int[] latenciesUs, int sample) {
        producer.send(records.next(), (metadata, error) -> {
            if (error != null) fail(error);
            latenciesUs[sample] = (int) ((System.nanoTime() - due) / 1000);
        });
    }

    void close() throws InterruptedException {
        producer.close();
        records.close();
    }

    static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    String run(double seconds, long rate, long maxRecords) {
        int[] latenciesUs = new int[LATENCY_SAMPLES];
        long cpu = cpuNanos(), started = System.nanoTime();
        long count = work(started + (long) (seconds * 1e9), rate, maxRecords, latenciesUs);
        double took = (System.nanoTime() - started) / 1e9, spent = (cpuNanos() - cpu) / 1e9;
        int[] sorted = Arrays.copyOf(latenciesUs, (int) Math.min(count, LATENCY_SAMPLES));
        Arrays.sort(sorted);
        return "{\"records\": " + count + ", \"bytes\": " + count * Records.VALUE_BYTES + ", \"seconds\": " + took
            + ", \"client_cpu_seconds\": " + spent + ", \"latency_us\": {\"p50\": " + sorted[sorted.length / 2]
            + ", \"p99\": " + sorted[(int) (sorted.length * 0.99)] + ", \"p999\": "
            + sorted[(int) (sorted.length * 0.999)] + "}}";
    }

    static Clients connect(String listed) throws Exception {
        Properties options = new Properties();
        options.load(new StringReader(listed.replace('\t', '\n')));
        return new Clients(options);
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        PrintStream responses = System.out;
        System.setOut(System.err); // for the log of the clients
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        Map<String, Clients> sets = new HashMap<>();
        String used = "";
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            String response = "done";
            switch (words[0]) {
                case "connect" -> sets.put(used, connect(line.substring("connect ".length())));
                case "run" -> response = sets.get(used)
                    .run(Double.parseDouble(words[1]), Long.parseLong(words[2]), Long.parseLong(words[3]));
                case "close" -> sets.remove(used).close();
                case "use" -> used = words[1];
                default -> throw new IllegalArgumentException(line);
            }
            responses.println(response);
        }
        Runtime.getRuntime().halt(0);
    }
}
