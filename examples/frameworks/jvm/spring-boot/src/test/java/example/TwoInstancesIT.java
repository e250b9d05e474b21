package example;

import static example.Instance.HANG_TIMEOUT;
import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.Writer;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.FutureTask;
import java.util.stream.LongStream;
import leasehold.BlockingClient;
import leasehold.BlockingLease;
import leasehold.Leasehold;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.MethodOrderer;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestMethodOrder;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import tools.jackson.databind.json.JsonMapper;

/** Two instances of the application share one Redis server. */
@Timeout(300)
@TestMethodOrder(MethodOrderer.OrderAnnotation.class)
class TwoInstancesIT {
    @TempDir
    static Path directory;

    private static final List<Instance> instances = new ArrayList<>();
    private static Process redis;
    private static BlockingClient client;

    @BeforeAll
    static void start() throws Exception {
        // See testkit/src/bin/deployment.rs. The server exits when its stdin is closed.
        Path target = Path.of(System.getenv().getOrDefault("CARGO_TARGET_DIR", "../../../../target"));
        redis = new ProcessBuilder(target.resolve("debug/deployment").toString(), "redis").start();
        String status = redis.inputReader().readLine();
        assertTrue(status.startsWith("ready "), status);
        String url = status.split(" ")[2];
        instances.add(new Instance(url, directory));
        instances.add(new Instance(url, directory));
        client = Leasehold.connect(url).blocking();
        for (Instance instance : instances) {
            instance.awaitLog("Started Application");
        }
    }

    @AfterAll
    static void stop() throws Exception {
        for (Instance instance : instances) {
            instance.process.destroyForcibly().waitFor();
        }
        if (client != null) {
            client.close();
        }
        redis.getOutputStream().close();
        redis.waitFor();
    }

    @Test
    void concurrentDepositsRunOneAtATime() throws Exception {
        int count = 20;
        var responses = new ArrayList<CompletableFuture<HttpResponse<String>>>();
        try (BlockingLease held = client.acquire("account:1")) {
            for (int i = 0; i < count; i++) {
                responses.add(instances.get(i % 2).post("/accounts/1/deposits?amount=1&waitSeconds=120"));
            }
            awaitWaiters(held, count, responses);
        }
        var balancesInTokenOrder = responses.stream()
                .map(TwoInstancesIT::receipt)
                .sorted(Comparator.comparingLong(AccountController.Receipt::fencingToken))
                .map(AccountController.Receipt::balance);
        assertEquals(LongStream.rangeClosed(1, count).boxed().toList(), balancesInTokenOrder.toList());
    }

    @Test
    void busyAccountIsRejectedAndDoesNotBlockOthers() throws Exception {
        Instance instance = instances.get(0);
        try (BlockingLease held = client.acquire("account:2")) {
            assertEquals(409, instance.post("/accounts/2/deposits?amount=1&waitSeconds=0").get().statusCode());
            assertEquals(7, receipt(instance.post("/accounts/3/deposits?amount=7")).balance());
        }
        assertFalse(Files.exists(directory.resolve("account-2.txt")));
    }

    @Test
    void reportIsWrittenOnceWhileItsLockIsKept() throws Exception {
        // The instance that wrote the report also skips its next run, because of lockAtLeastFor.
        Path reports = directory.resolve("reports.txt");
        for (Instance instance : instances) {
            instance.awaitLog("Not executing 'report'");
        }
        assertEquals(1, Files.readAllLines(reports).size());
        client.forceRelease("report", "allow the next run");
        await().atMost(HANG_TIMEOUT).until(() -> Files.readAllLines(reports).size() == 2);
    }

    /** Runs last, because it stops an instance. One request holds a lock when SIGTERM arrives, and another waits for one. */
    @Test
    @Order(Integer.MAX_VALUE)
    void requestsInFlightCompleteDuringShutdown() throws Exception {
        Instance instance = instances.get(1);
        // A named pipe pauses the request while it reads its balance, which it does under the lock.
        Path balance = directory.resolve("account-4.txt");
        assertEquals(0, new ProcessBuilder("mkfifo", balance.toString()).start().waitFor());
        var holder = instance.post("/accounts/4/deposits?amount=5");
        try (Writer pipe = openOnceRead(balance)) {
            CompletableFuture<HttpResponse<String>> waiter;
            try (BlockingLease held = client.acquire("account:5")) {
                waiter = instance.post("/accounts/5/deposits?amount=7&waitSeconds=120");
                awaitWaiters(held, 1, List.of(waiter));
                instance.process.destroy();
                instance.awaitLog("Commencing graceful shutdown");
            }
            assertEquals(7, receipt(waiter).balance());
            assertTrue(client.isLocked("account:4"));
            Files.delete(balance);
            pipe.write("10");
        }
        assertEquals(15, receipt(holder).balance());
        instance.process.waitFor();
        assertEquals(List.of(), client.list("account:"));
    }

    /** Opening a named pipe blocks until it has a reader, and cannot be interrupted. */
    private static Writer openOnceRead(Path pipe) throws Exception {
        var writer = new FutureTask<>(() -> Files.newBufferedWriter(pipe));
        ForkJoinPool.commonPool().execute(writer);
        return writer.get();
    }

    private static void awaitWaiters(BlockingLease held, int count, List<CompletableFuture<HttpResponse<String>>> responses) {
        await().atMost(HANG_TIMEOUT)
                .failFast("a request did not wait for the lock", () -> responses.stream().anyMatch(CompletableFuture::isDone))
                .until(() -> client.inspect(held.getName()).getWaiterCount() == count);
    }

    private static AccountController.Receipt receipt(CompletableFuture<HttpResponse<String>> pending) {
        HttpResponse<String> response = pending.join();
        assertEquals(200, response.statusCode(), response.body());
        return JsonMapper.shared().readValue(response.body(), AccountController.Receipt.class);
    }
}
