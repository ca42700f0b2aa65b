import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.RemoveMembersFromConsumerGroupOptions;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.TopologyConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.processor.StateRestoreListener;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * A Kafka Streams application, with a producer of its input and a consumer that checks its output. shop.py runs it.
 *
 * Orders are repartitioned by customer, joined with a table, counted by customer, repartitioned by product and summed in
 * windows. Nine topics have 24 partitions each: two inputs, two outputs, two repartitions and three changelogs. Streams has
 * its default settings, except that it has two threads and keeps its state in memory.
 *
 * Arguments: BOOTSTRAP GUARANTEE STATE_DIRECTORY. The program prints a line of JSON when it is ready, and one after each
 * command that it reads.
 */
public class Shop {
    static final String NAME = "shop", PADDING = "x".repeat(200);
    static final int PARTITIONS = 24, TASKS = 3 * PARTITIONS, CUSTOMERS = 20_000, PRODUCTS = 500;
    static final long WINDOW_MS = 60_000;
    static final Duration PATIENCE = Duration.ofSeconds(120), CHECK_INTERVAL = Duration.ofMillis(10);

    final Map<String, Long> wantedRevenue = new HashMap<>(), revenue = new ConcurrentHashMap<>();
    final Map<String, Long> wantedCounts = new HashMap<>(), counts = new ConcurrentHashMap<>();
    final Set<String> joinedOrders = ConcurrentHashMap.newKeySet();
    final AtomicLong customersSeen = new AtomicLong(), summed = new AtomicLong();
    final AtomicLong duplicates = new AtomicLong(), restored = new AtomicLong();
    final Random random = new Random(1);
    final Properties settings = new Properties();
    final Map<String, Object> address;
    final Admin admin;
    final Producer<String, String> producer;
    KafkaStreams streams;
    int sent;

    public static void main(String[] arguments) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        try {
            Shop shop = new Shop(arguments[0], arguments[1], arguments[2]);
            shop.open();
            System.out.println("{}");
            BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
            for (String line; (line = input.readLine()) != null; ) System.out.println(shop.run(line.split(" ")));
        } catch (Exception error) {
            fail(error);
        }
        Runtime.getRuntime().halt(0);
    }

    Shop(String bootstrap, String guarantee, String stateDirectory) {
        address = Map.of("bootstrap.servers", bootstrap);
        admin = Admin.create(address);
        producer = new KafkaProducer<>(address, new StringSerializer(), new StringSerializer());
        settings.putAll(address);
        settings.put("application.id", NAME);
        settings.put("processing.guarantee", guarantee);
        settings.put("state.dir", stateDirectory);
        settings.put("num.stream.threads", 2);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
    }

    String run(String[] words) throws Exception {
        switch (words[0]) {
            case "order": return order(Integer.parseInt(words[1]), Integer.parseInt(words[2]));
            case "restore": return restore();
            case "close": return close();
            default: throw new IllegalArgumentException("no such command: " + words[0]);
        }
    }

    // --- the application ---

    /** An order is: number, customer, product, amount, padding. */
    Topology topology() {
        StreamsBuilder builder = new StreamsBuilder(new TopologyConfig(new StreamsConfig(settings)));
        KTable<String, String> customers = builder.<String, String>stream(NAME + "-customers")
            .peek((key, value) -> customersSeen.incrementAndGet())
            .toTable(Materialized.as("customers"));
        KStream<String, String> joined = builder.<String, String>stream(NAME + "-orders")
            .selectKey((key, order) -> order.split(",")[1])
            .join(customers, (order, customer) -> order + "," + customer.substring(0, 8));
        joined.to(NAME + "-joined");
        joined.groupByKey().count(Materialized.as("counts")).toStream().foreach(counts::put);
        joined.groupBy((key, order) -> order.split(",")[2], Grouped.as("product"))
            .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMillis(WINDOW_MS), Duration.ofMinutes(30)))
            .aggregate(() -> "0", (key, order, sum) -> add(order, sum), Materialized.as("revenue"))
            .toStream((window, sum) -> window.key() + "@" + window.window().start())
            .to(NAME + "-revenue");
        return builder.build();
    }

    String add(String order, String sum) {
        summed.incrementAndGet();
        return String.valueOf(Long.parseLong(sum) + Long.parseLong(order.split(",")[3]));
    }

    void startStreams() {
        streams = new KafkaStreams(topology(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            fail(error);
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        streams.setGlobalStateRestoreListener(new StateRestoreListener() {
            public void onRestoreStart(TopicPartition partition, String store, long first, long end) {}

            public void onBatchRestored(TopicPartition partition, String store, long end, long count) {
                restored.addAndGet(count);
            }

            public void onRestoreEnd(TopicPartition partition, String store, long count) {}
        });
        streams.start();
        await("all tasks run", () -> streams.state() == KafkaStreams.State.RUNNING
            && streams.metadataForLocalThreads().stream().mapToInt(each -> each.activeTasks().size()).sum() == TASKS);
    }

    // --- the commands ---

    /** Creates the topics, starts the application and fills its table. */
    void open() throws Exception {
        List<NewTopic> topics = new ArrayList<>();
        for (String topic : List.of("customers", "orders", "joined", "revenue"))
            topics.add(new NewTopic(NAME + "-" + topic, Optional.of(PARTITIONS), Optional.empty()));
        admin.createTopics(topics).all().get();
        startStreams();
        for (int number = 0; number < CUSTOMERS; number++)
            producer.send(new ProducerRecord<>(NAME + "-customers", "c" + number, "region" + number + PADDING));
        await("the table is full", () -> customersSeen.get() >= CUSTOMERS);
        new Thread(this::readOutput).start();
    }

    /** Sends orders at a fixed rate, and waits until all have passed the application. */
    String order(int count, int perSecond) {
        long began = System.nanoTime(), cpuBefore = cpuNanos(), commitsBefore = commits();
        for (int number = 0; number < count; number++) {
            LockSupport.parkNanos(began + number * 1_000_000_000L / perSecond - System.nanoTime());
            String customer = "c" + random.nextInt(CUSTOMERS), product = "p" + random.nextInt(PRODUCTS);
            long amount = 1 + random.nextInt(100), now = System.currentTimeMillis();
            wantedRevenue.merge(product + "@" + now / WINDOW_MS * WINDOW_MS, amount, Long::sum);
            wantedCounts.merge(customer, 1L, Long::sum);
            String key = "o" + sent++, order = String.join(",", key, customer, product, "" + amount, PADDING);
            producer.send(new ProducerRecord<>(NAME + "-orders", null, now, key, order));
        }
        await("all orders are joined and summed", () -> joinedOrders.size() == sent && summed.get() >= sent);
        return String.format("{\"commits\": %d, \"seconds\": %s, \"client_cpu_seconds\": %s}",
            commits() - commitsBefore, (System.nanoTime() - began) / 1e9, (cpuNanos() - cpuBefore) / 1e9);
    }

    /** Replaces the application by one that has no state, and reads it from the changelogs. */
    String restore() throws Exception {
        streams.close();
        streams.cleanUp();
        // Streams does not leave its group, so the new threads would wait for the end of the old sessions.
        admin.removeMembersFromConsumerGroup(NAME, new RemoveMembersFromConsumerGroupOptions()).all().get();
        restored.set(0);
        startStreams();
        return String.format("{\"restored\": %d}", restored.get());
    }

    /** Closes the application, which empties its caches, and compares the results with the orders. */
    String close() throws Exception {
        streams.close();
        holdsInTime(() -> revenue.equals(wantedRevenue));
        return String.format("{\"orders\": %d, \"duplicates\": %d, \"wrong_counts\": %d, \"wrong_sums\": %d}",
            joinedOrders.size(), duplicates.get(), differences(counts, wantedCounts), differences(revenue, wantedRevenue));
    }

    // --- the checks ---

    void readOutput() {
        Map<String, Object> reading = new HashMap<>(address);
        reading.putAll(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest"));
        Consumer<String, String> consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer());
        List<TopicPartition> partitions = new ArrayList<>();
        for (String topic : List.of("joined", "revenue"))
            for (int index = 0; index < PARTITIONS; index++) partitions.add(new TopicPartition(NAME + "-" + topic, index));
        consumer.assign(partitions);
        while (true) {
            for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofSeconds(1))) {
                String first = record.value().split(",")[0];
                if (record.topic().endsWith("-revenue")) revenue.put(record.key(), Long.parseLong(first));
                else if (!joinedOrders.add(first)) duplicates.incrementAndGet();
            }
        }
    }

    static long differences(Map<String, Long> found, Map<String, Long> wanted) {
        return wanted.entrySet().stream().filter(each -> !each.getValue().equals(found.get(each.getKey()))).count()
            + found.keySet().stream().filter(key -> !wanted.containsKey(key)).count();
    }

    /** The commits of both threads. With exactly-once each is a transaction. */
    long commits() {
        return streams.metrics().entrySet().stream()
            .filter(each -> each.getKey().group().equals("stream-thread-metrics") && each.getKey().name().equals("commit-total"))
            .mapToLong(each -> ((Number) each.getValue().metricValue()).longValue())
            .sum();
    }

    static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    static boolean holdsInTime(BooleanSupplier condition) {
        for (long end = System.nanoTime() + PATIENCE.toNanos(); !condition.getAsBoolean(); ) {
            if (System.nanoTime() > end) return false;
            LockSupport.parkNanos(CHECK_INTERVAL.toNanos());
        }
        return true;
    }

    static void await(String what, BooleanSupplier condition) {
        if (!holdsInTime(condition)) throw new IllegalStateException("waited " + PATIENCE.toSeconds() + " s in vain: " + what);
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
