import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.LockProvider;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * {@code Peer LIBRARY URL}: runs a third-party lock library, and executes commands from standard input.
 * The protocol is described in ../../README.md. It uses one thread, because Redisson's and Curator's locks are owned by threads.
 */
public final class Peer {
    private final String url;
    private RedissonClient client;
    private RLock lock;

    private Peer(String url) {
        this.url = url;
        connect(new Config().getLockWatchdogTimeout());
    }

    /** Creates a new client, because Redisson configures the ttl of renewed locks per client. */
    private void connect(long watchdogTimeout) {
        Config config = new Config();
        config.setLockWatchdogTimeout(watchdogTimeout);
        config.useSingleServer()
                .setAddress(url)
                .setConnectionMinimumIdleSize(1)
                .setConnectionPoolSize(2)
                .setSubscriptionConnectionMinimumIdleSize(1)
                .setSubscriptionConnectionPoolSize(2);
        RedissonClient previous = client;
        client = Redisson.create(config);
        if (previous != null) {
            previous.shutdown();
        }
    }

    private String execute(String[] args) throws InterruptedException {
        switch (args[0]) {
            case "acquire":
                long ttl = Long.parseLong(args[2]);
                long wait = Long.parseLong(args[3]);
                return acquire(args[1], ttl, wait, args.length > 4) ? "held" : "busy";
            case "release":
                return release() ? "released" : "not-held";
            case "extend":
                throw new UnsupportedOperationException("Redisson does not support manual extension");
            default:
                throw new IllegalArgumentException("unknown command: " + String.join(" ", args));
        }
    }

    private boolean acquire(String name, long ttl, long wait, boolean renewed)
            throws InterruptedException {
        if (ttl == 0) {
            throw new UnsupportedOperationException("Redisson requires a ttl");
        }
        if (renewed) {
            connect(ttl);
        }
        lock = client.getLock(name);
        return lock.tryLock(wait, renewed ? -1 : ttl, TimeUnit.MILLISECONDS);
    }

    private boolean release() {
        try {
            lock.unlock();
            return true;
        } catch (IllegalMonitorStateException notHeld) {
            return false;
        }
    }

    public static void main(String[] arguments) throws Exception {
        switch (arguments.length == 2 ? arguments[0] : "") {
            case "redisson" -> serve(Redisson.class, new Peer(arguments[1])::execute);
            case "curator" -> serve(InterProcessMutex.class, new CuratorPeer(arguments[1])::execute);
            case "shedlock" -> serve(LockProvider.class, new ShedLockPeer(arguments[1])::execute);
            default -> {
                System.err.println("usage: Peer redisson|curator|shedlock URL");
                System.exit(64);
            }
        }
    }

    private interface Commands {
        String execute(String[] args) throws Exception;
    }

    private static void serve(Class<?> library, Commands peer) throws Exception {
        // The version comes from the jar's name, because ShedLock's manifest has none.
        String jar = library.getProtectionDomain().getCodeSource().getLocation().getPath();
        System.out.println("ready " + jar.replaceAll(".*-|\\.jar$", ""));
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String response;
            try {
                response = peer.execute(line.split(" "));
            } catch (Exception error) {
                response = "error " + error.toString().replace('\n', ' ');
            }
            System.out.println(response);
        }
        // Skip the client's shutdown, which takes seconds.
        System.exit(0);
    }
}
