import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Semaphore;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;

/** One producer that sends by a schedule. The latency is that from the schedule to the acknowledgement. */
class KeyedClients extends Clients {
    final KafkaProducer<byte[], byte[]> producer = producer(Map.of());
    final Records records;

    KeyedClients(Properties options) {
        super(options);
        for (String name : topic.split(",")) producer.partitionsFor(name);
        records = new Records(this, Map.of());
    }

    @Override
    long work(long endNanos, long rate, int window, int[] latenciesUs) {
        Semaphore room = new Semaphore(window > 0 ? window : Integer.MAX_VALUE);
        long started = System.nanoTime(), count = 0;
        long most = options.containsKey("burst") ? number("burst") : Long.MAX_VALUE; // records
        for (long due = started; due < endNanos && count < most; ) {
            for (long wait; (wait = due - System.nanoTime()) > 0; ) LockSupport.parkNanos(wait);
            send(room, due, latenciesUs, (int) (count++ % LATENCY_SAMPLES));
            due = rate > 0 ? started + count * 1_000_000_000L / rate : System.nanoTime();
        }
        producer.flush();
        records.waitUntilRead();
        return count;
    }

    void send(Semaphore room, long due, int[] latenciesUs, int sample) {
        room.acquireUninterruptibly();
        producer.send(records.next(), (metadata, error) -> {
            if (error != null) fail(error);
            latenciesUs[sample] = (int) ((System.nanoTime() - due) / 1000);
            room.release();
        });
    }

    @Override
    void close() throws InterruptedException {
        producer.close();
        records.close();
    }
}
