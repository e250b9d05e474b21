import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;

/** Curator's {@code InterProcessMutex}, on ZooKeeper. A lock lasts as long as its session. */
final class CuratorPeer {
    private final CuratorFramework client;
    private InterProcessMutex lock;

    CuratorPeer(String url) throws InterruptedException {
        client = CuratorFrameworkFactory.newClient(url.replace("zookeeper://", ""), new RetryNTimes(10, 100));
        client.start();
        client.blockUntilConnected();
    }

    String execute(String[] args) throws Exception {
        switch (args[0]) {
            case "acquire":
                lock = new InterProcessMutex(client, "/" + args[1]);
                return lock.acquire(Long.parseLong(args[3]), TimeUnit.MILLISECONDS) ? "held" : "busy";
            case "release":
                lock.release();
                return "unknown";
            default:
                throw new IllegalArgumentException("unsupported command: " + String.join(" ", args));
        }
    }
}
