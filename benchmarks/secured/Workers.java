import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * The clients of secured clusters. The arguments are settings, as key=value. Each line of the input is a command:
 *
 * <pre>
 * SERVER transactions|commits WORKERS STEPS RATE    steps of each worker, and per second; the rate 0 has no pauses
 * SERVER close
 * </pre>
 *
 * The response is a line with the duration of each step in nanoseconds.
 */
public class Workers {
    interface Step { void run(int worker, int number) throws Exception; }

    static final int PARTITIONS = 24, RECORDS = 10, OFFSETS = 3;
    static final byte[] VALUE = new byte[500];
    static final ExecutorService threads = Executors.newCachedThreadPool();

    final Map<String, Object> settings = new HashMap<>();
    final Map<Integer, Producer<String, byte[]>> producers = new ConcurrentHashMap<>();
    final Map<Integer, Consumer<byte[], byte[]>> committers = new ConcurrentHashMap<>();
    Consumer<byte[], byte[]> reader;

    Workers(String server, String[] arguments) {
        settings.putAll(Map.of("bootstrap.servers", server, "enable.metrics.push", false, "enable.auto.commit", false));
        for (String argument : arguments) settings.put(argument.split("=", 2)[0], argument.split("=", 2)[1]);
    }

    Consumer<byte[], byte[]> newConsumer(String key, String value) {
        var own = new HashMap<>(settings);
        own.put(key, value);
        return new KafkaConsumer<>(own, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    Producer<String, byte[]> newProducer(int worker) {
        var own = new HashMap<>(settings);
        own.putAll(Map.of("transactional.id", "app-worker-" + worker, "linger.ms", 100));
        var producer = new KafkaProducer<>(own, new StringSerializer(), new ByteArraySerializer());
        producer.initTransactions();
        return producer;
    }

    static Map<TopicPartition, OffsetAndMetadata> offsets(int worker, int offset) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (int index = OFFSETS * worker; index < OFFSETS * (worker + 1); index++)
            offsets.put(new TopicPartition("app-in", index % PARTITIONS), new OffsetAndMetadata(offset));
        return offsets;
    }

    void commit(int worker, int number) {
        var consumer = committers.computeIfAbsent(worker, each -> newConsumer("group.id", "app-group-" + each));
        consumer.commitSync(offsets(worker, number));
    }

    @SuppressWarnings("removal")
    void transaction(int worker, int number) {
        var producer = producers.computeIfAbsent(worker, this::newProducer);
        producer.beginTransaction();
        for (int sent = 0; sent < RECORDS; sent++)
            producer.send(new ProducerRecord<>("app-out", "k" + ThreadLocalRandom.current().nextInt(100_000), VALUE));
        producer.flush();
        producer.sendOffsetsToTransaction(offsets(worker, number), new ConsumerGroupMetadata("app-workers"));
        producer.commitTransaction();
    }

    /** Ends when a reader has got all committed records. */
    List<Long> transactions(int workers, int steps, int rate) throws Exception {
        if (reader == null) {
            reader = newConsumer("isolation.level", "read_committed");
            var partitions = new ArrayList<TopicPartition>();
            for (int index = 0; index < PARTITIONS; index++) partitions.add(new TopicPartition("app-out", index));
            reader.assign(partitions);
            partitions.forEach(reader::position);
        }
        var reading = threads.submit(() -> {
            int left = RECORDS * workers * steps;
            while (left > 0) left -= reader.poll(Duration.ofMillis(500)).count();
            if (left < 0) throw new IllegalStateException(-left + " records too many");
        });
        var durations = run(workers, steps, rate, this::transaction);
        reading.get(60, TimeUnit.SECONDS);
        return durations;
    }

    /** Each step begins at a random time within its interval, so that the workers do not move in step. */
    static List<Long> run(int workers, int steps, int rate, Step step) throws Exception {
        List<Long> durations = Collections.synchronizedList(new ArrayList<>());
        var running = new ArrayList<Future<?>>();
        long start = System.nanoTime(), interval = rate == 0 ? 1 : 1_000_000_000L / rate;
        while (running.size() < workers) {
            int worker = running.size();
            running.add(threads.submit(() -> {
                for (int number = 0; number < steps; number++) {
                    long due = start + number * interval + ThreadLocalRandom.current().nextLong(interval);
                    while (System.nanoTime() < due) LockSupport.parkNanos(due - System.nanoTime());
                    long began = System.nanoTime();
                    step.run(worker, number);
                    durations.add(System.nanoTime() - began);
                }
                return null;
            }));
        }
        for (var each : running) each.get();
        return durations;
    }

    List<Long> close() {
        producers.values().forEach(Producer::close);
        committers.values().forEach(Consumer::close);
        if (reader != null) reader.close();
        return List.of();
    }

    List<Long> load(String[] words) throws Exception {
        int workers = Integer.parseInt(words[2]), steps = Integer.parseInt(words[3]), rate = Integer.parseInt(words[4]);
        if (words[1].equals("commits")) return run(workers, steps, rate, this::commit);
        return transactions(workers, steps, rate);
    }

    public static void main(String[] arguments) {
        var sides = new HashMap<String, Workers>();
        try (var input = new Scanner(System.in)) {
            while (input.hasNextLine()) {
                String[] words = input.nextLine().split(" ");
                var side = sides.computeIfAbsent(words[0], server -> new Workers(server, arguments));
                System.out.println(words[1].equals("close") ? sides.remove(words[0]).close() : side.load(words));
            }
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(0);
    }
}
