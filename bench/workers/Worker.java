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
    private interface Cycle {
        void run(String name) throws Exception;
    }

    /** Connects, and returns one acquire/release cycle. Both libraries default to a 30 s ttl. */
    private static Cycle connect(String implementation, String url) {
        if (implementation.equals("leasehold")) {
            var client = Leasehold.connect(url).blocking();
            return name -> client.acquire(name).close();
        }
        var config = new Config();
        config.useSingleServer().setAddress(url);
        var client = Redisson.create(config);
        return name -> {
            var lock = client.getLock(name);
            lock.lock();
            lock.unlock();
        };
    }

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        var connected = new HashMap<String, Cycle>();
        var pool = Executors.newCachedThreadPool();
        System.out.println("ready");
        for (String line; (line = input.readLine()) != null; ) {
            var job = line.split(" ");
            var cycle = connected.computeIfAbsent(job[0] + job[1], key -> connect(job[0], job[1]));
            long start = System.nanoTime();
            long deadline = start + Long.parseLong(job[3]) * 1_000_000;
            var loops = new ArrayList<Callable<Integer>>();
            for (int index = 0; index < Integer.parseInt(job[2]); index++) {
                var name = "bench:" + index;
                loops.add(() -> {
                    int cycles = 0;
                    for (; System.nanoTime() < deadline; cycles++) {
                        cycle.run(name);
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
