import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.StringReader;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's Java clients under one load. They have their default settings, except for linger.ms=5 and those of the load.
 * Each line of the standard input is a command, and gets one line as its response:
 *
 * <pre>
 * connect OPTIONS           key=value with tabs between them. A key with a dot is a setting of the clients
 * run SECONDS RATE WINDOW   records per second and unacknowledged records, 0 for no limit
 * close
 * use NAME                  the next commands are for this set of clients; the other sets stay connected
 * </pre>
 *
 * The response to a run is JSON. A run ends when all its records are acknowledged and read.
 */
public abstract class Clients {
    static final int LATENCY_SAMPLES = 1 << 21;

    final Properties options;
    final String topic; // for the work `records` also several, with commas between them
    final int partitions; // of each topic

    Clients(Properties options) {
        this.options = options;
        topic = options.getProperty("topic");
        partitions = number("partitions");
    }

    /** Returns the number of operations, and fills `latenciesUs` as a ring. */
    abstract long work(long endNanos, long rate, int window, int[] latenciesUs) throws InterruptedException;

    abstract void close() throws InterruptedException;

    int number(String option) {
        return Integer.parseInt(options.getProperty(option));
    }

    Map<String, Object> settings(Map<String, String> own) {
        Map<String, Object> all = new HashMap<>(own);
        for (String key : options.stringPropertyNames()) if (key.contains(".")) all.put(key, options.get(key));
        return all;
    }

    KafkaProducer<byte[], byte[]> producer(Map<String, String> own) {
        Map<String, Object> all = settings(own);
        all.put("linger.ms", "5");
        return new KafkaProducer<>(all, new ByteArraySerializer(), new ByteArraySerializer());
    }

    KafkaConsumer<byte[], byte[]> consumer(Map<String, String> own) {
        Map<String, Object> all = settings(own);
        all.put("auto.offset.reset", "earliest");
        return new KafkaConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    String run(double seconds, long rate, int window) throws InterruptedException {
        int[] latenciesUs = new int[LATENCY_SAMPLES];
        long cpu = cpuNanos(), started = System.nanoTime();
        long count = work(started + (long) (seconds * 1e9), rate, window, latenciesUs);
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
        return switch (options.getProperty("work")) {
            case "records" -> new KeyedClients(options);
            case "transactions" -> new LoopClients.Transactions(options);
            case "commits" -> new LoopClients.Commits(options);
            case "producers" -> new LoopClients.NewProducers(options);
            default -> throw new IllegalArgumentException(listed);
        };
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
                    .run(Double.parseDouble(words[1]), Long.parseLong(words[2]), Integer.parseInt(words[3]));
                case "close" -> sets.remove(used).close();
                case "use" -> used = words[1];
                default -> throw new IllegalArgumentException(line);
            }
            responses.println(response);
        }
        Runtime.getRuntime().halt(0);
    }
}
