import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.TopicPartition;

/** Threads that each repeat one operation without a pause. The latency is that of the operation. */
abstract class LoopClients extends Clients {
    final int threads;
    final Records records;

    LoopClients(Properties options, int threads) {
        super(options);
        this.threads = threads;
        records = new Records(this, Map.of("isolation.level", "read_committed"));
    }

    abstract void operate(int thread);

    void inEachThread(IntConsumer job) throws InterruptedException {
        List<Thread> all = IntStream.range(0, threads).mapToObj(each -> new Thread(() -> job.accept(each))).toList();
        all.forEach(Thread::start);
        for (Thread thread : all) thread.join();
    }

    @Override
    long work(long endNanos, long rate, int window, int[] latenciesUs) throws InterruptedException {
        AtomicLong count = new AtomicLong();
        inEachThread(thread -> {
            for (long started; (started = System.nanoTime()) < endNanos; ) {
                operate(thread);
                int sample = (int) (count.getAndIncrement() % LATENCY_SAMPLES);
                latenciesUs[sample] = (int) ((System.nanoTime() - started) / 1000);
            }
        });
        records.waitUntilRead();
        return count.get();
    }

    @Override
    void close() throws InterruptedException {
        records.close();
    }

    /** Eight producers. A transaction has ten records and one offset. */
    static class Transactions extends LoopClients {
        static final int RECORDS = 10;
        final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        final AtomicLong offset = new AtomicLong();

        Transactions(Properties options) throws InterruptedException {
            super(options, 8);
            for (int each = 0; each < threads; each++) producers.add(producer(Map.of("transactional.id", "t" + each)));
            inEachThread(thread -> producers.get(thread).initTransactions());
        }

        @Override
        void operate(int thread) {
            KafkaProducer<byte[], byte[]> producer = producers.get(thread);
            producer.beginTransaction();
            for (int sent = 0; sent < RECORDS; sent++) producer.send(records.next());
            OffsetAndMetadata position = new OffsetAndMetadata(offset.incrementAndGet());
            producer.sendOffsetsToTransaction(
                Map.of(new TopicPartition(topic, thread), position), new ConsumerGroupMetadata(topic));
            producer.commitTransaction();
        }

        @Override
        void close() throws InterruptedException {
            producers.forEach(KafkaProducer::close);
            super.close();
        }
    }

    /** Eight members of a group commit after each record. At the end of their partitions they start again. */
    static class Commits extends LoopClients {
        static final int STORED_RECORDS = 24_000;
        final List<KafkaConsumer<byte[], byte[]>> members = new ArrayList<>();

        Commits(Properties options) throws InterruptedException {
            super(options, 8);
            try (KafkaProducer<byte[], byte[]> producer = producer(Map.of())) {
                for (int sent = 0; sent < STORED_RECORDS; sent++) producer.send(records.next());
            }
            for (int each = 0; each < threads; each++)
                members.add(consumer(Map.of("group.id", topic, "enable.auto.commit", "false", "max.poll.records", "1")));
            AtomicIntegerArray generations = new AtomicIntegerArray(threads);
            inEachThread(thread -> join(members.get(thread), thread, generations));
        }

        /** Polls until all members have partitions of the same generation. */
        void join(KafkaConsumer<byte[], byte[]> member, int thread, AtomicIntegerArray generations) {
            member.subscribe(List.of(topic));
            do {
                member.poll(Duration.ofMillis(50));
                generations.set(thread, member.assignment().isEmpty() ? 0 : member.groupMetadata().generationId());
            } while (generations.get(thread) <= 0
                || IntStream.range(0, threads).anyMatch(other -> generations.get(other) != generations.get(thread)));
        }

        @Override
        void operate(int thread) {
            KafkaConsumer<byte[], byte[]> member = members.get(thread);
            while (member.poll(Duration.ofMillis(20)).isEmpty())
                if (member.assignment().stream().allMatch(each -> member.currentLag(each).orElse(1) == 0))
                    member.seekToBeginning(member.assignment());
            member.commitSync();
        }

        @Override
        void close() throws InterruptedException {
            inEachThread(thread -> members.get(thread).close());
            super.close();
        }
    }

    /** Each record has a new producer, as in a program that starts for each event. */
    static class NewProducers extends LoopClients {
        NewProducers(Properties options) {
            super(options, 4);
        }

        @Override
        void operate(int thread) {
            try (KafkaProducer<byte[], byte[]> producer = producer(Map.of())) {
                producer.send(records.next(), (metadata, error) -> {
                    if (error != null) fail(error);
                });
            }
        }
    }
}
