import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executors;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;
import org.redisson.Redisson;
import org.redisson.config.Config;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** Threads contend for Redisson's fair lock, ShedLock or Curator's mutex. The protocol is in src/contention.rs. */
public final class Contention {
    /** As many as a leasehold client uses for its requests. */
    private static final int SHEDLOCK_CONNECTIONS = 4;
    private static final long SHEDLOCK_POLL_MILLIS = 100;

    /** ShedLock cannot wait, so each caller polls. The holder keeps its connection until its release. */
    private static Callable<AutoCloseable> connectShedLock(String address) {
        var providers = new ArrayBlockingQueue<JdbcTemplateLockProvider>(SHEDLOCK_CONNECTIONS);
        while (providers.remainingCapacity() > 0) {
            var source = new SingleConnectionDataSource("jdbc:postgresql://" + address + "/leasehold", "leasehold", "", true);
            var template = new JdbcTemplate(source);
            template.execute("CREATE TABLE IF NOT EXISTS shedlock (name VARCHAR(64) PRIMARY KEY, "
                    + "lock_until TIMESTAMP, locked_at TIMESTAMP, locked_by VARCHAR(255))");
            providers.add(new JdbcTemplateLockProvider(
                    JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(template).usingDbTime().build()));
        }
        return () -> {
            while (true) {
                var provider = providers.take();
                var lock = provider.lock(new LockConfiguration(Instant.now(), "hot", Duration.ofSeconds(30), Duration.ZERO));
                if (lock.isPresent()) {
                    return () -> {
                        lock.get().unlock();
                        providers.add(provider);
                    };
                }
                providers.add(provider);
                Thread.sleep(SHEDLOCK_POLL_MILLIS);
            }
        };
    }

    /** Connects, and returns a function that acquires the lock and returns its release. */
    private static Callable<AutoCloseable> connect(String library, String address) {
        if (library.equals("shedlock")) {
            return connectShedLock(address);
        }
        if (library.equals("redisson")) {
            var config = new Config();
            config.useSingleServer().setAddress("redis://" + address);
            var lock = Redisson.create(config).getFairLock("hot");
            return () -> {
                lock.lock();
                return lock::unlock;
            };
        }
        var client = CuratorFrameworkFactory.newClient(address, new RetryOneTime(100));
        client.start();
        var mutex = new InterProcessMutex(client, "/curator");
        return () -> {
            mutex.acquire();
            return mutex::release;
        };
    }

    /** Returns the seconds that the threads have run, and then those of each wait. */
    private static String contend(Callable<AutoCloseable> acquire, int waiters, long millis) throws Exception {
        var waits = new ConcurrentLinkedQueue<String>();
        long start = System.nanoTime();
        Callable<Void> loop = () -> {
            for (long began; (began = System.nanoTime()) < start + millis * 1_000_000; ) {
                try (var held = acquire.call()) {
                    waits.add(Double.toString((System.nanoTime() - began) / 1e9));
                }
            }
            return null;
        };
        List<Callable<Void>> loops = Collections.nCopies(waiters, loop);
        for (var result : Executors.newCachedThreadPool().invokeAll(loops)) {
            result.get();
        }
        return (System.nanoTime() - start) / 1e9 + " " + String.join(" ", waits);
    }

    public static void main(String[] arguments) throws Exception {
        var acquire = connect(arguments[0], arguments[1]);
        int waiters = Integer.parseInt(arguments[2]);
        long millis = Long.parseLong(arguments[3]);
        // The first run warms up the JIT compiler.
        contend(acquire, waiters, 2 * millis);
        System.out.println(contend(acquire, waiters, millis));
        System.exit(0);
    }
}
