import java.io.File;

import org.apache.kafka.server.util.FileLock;

/** Tries to lock a file as Kafka locks a log directory, prints whether it has, and keeps the lock until its input ends. */
public class LockHolder {
    public static void main(String[] arguments) throws Exception {
        FileLock lock = new FileLock(new File(arguments[0]));
        System.out.println(lock.tryLock() ? "locked" : "refused");
        System.in.readAllBytes();
        lock.unlock();
    }
}
