import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import leasehold.Leasehold;
import org.redisson.Redisson;
import org.redisson.config.Config;

/** The JVM worker. The protocol is in src/worker.rs. */
public final class Worker {
    private static final long HOLD_MILLIS = 2;

    private interface Locks {
        AutoCloseable acquire(String name) throws Exception;
    }

    /** Both libraries default to a 30 s ttl. */
    private static Locks connect(String implementation, String url) {
        if (implementation.equals("leasehold")) {
            var client = Leasehold.connect(url).blocking();
            return name -> client.acquire(name)::close;
        }
        var config = new Config();
        config.useSingleServer().setAddress(url);
        var client = Redisson.create(config);
        if (implementation.equals("Redisson-fenced")) {
            return name -> {
                var lock = client.getFencedLock(name);
                lock.lockAndGetToken();
                return lock::unlock;
            };
        }
        return name -> {
            var lock = client.getLock(name);
            lock.lock();
            return lock::unlock;
        };
    }

    /** Returns the seconds of each wait. */
    private static String contend(Locks locks, long deadline) throws Exception {
        var waits = new ArrayList<String>();
        for (long began; (began = System.nanoTime()) < deadline; ) {
            try (var held = locks.acquire("hot")) {
                waits.add(Double.toString((System.nanoTime() - began) / 1e9));
                Thread.sleep(HOLD_MILLIS);
            }
        }
        return String.join(" ", waits);
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        var connected = new HashMap<String, Locks>();
        var pool = Executors.newCachedThreadPool();
        System.out.println("ready");
        for (String line; (line = input.readLine()) != null; ) {
            var job = line.split(" ");
            var locks = connected.computeIfAbsent(job[0] + job[1], key -> connect(job[0], job[1]));
            long start = System.nanoTime();
            long deadline = start + Long.parseLong(job[3]) * 1_000_000;
            if (job[2].equals("contend")) {
                System.out.println(contend(locks, deadline));
                continue;
            }
            var loops = new ArrayList<Callable<Integer>>();
            for (int index = 0; index < Integer.parseInt(job[2]); index++) {
                var name = "bench:" + index;
                loops.add(() -> {
                    int cycles = 0;
                    for (; System.nanoTime() < deadline; cycles++) {
                        locks.acquire(name).close();
                    }
                    return cycles;
                });
            }
            long cycles = 0;
            for (var loop : pool.invokeAll(loops)) {
                cycles += loop.get();
            }
            System.out.println(cycles * 1e9 / (System.nanoTime() - start));
        }
    }
}
