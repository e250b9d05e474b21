import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.math.BigInteger;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;
import leasehold.AdaptiveTtl;
import leasehold.BlockingClient;
import leasehold.BlockingLease;
import leasehold.BlockingMultiLease;
import leasehold.InvalidInputException;
import leasehold.Leasehold;
import leasehold.LockException;
import leasehold.LockLostException;
import leasehold.LockMode;
import leasehold.LockOptions;
import leasehold.LockTimeoutException;
import leasehold.LostReason;
import leasehold.Owner;
import leasehold.ReleaseStatus;
import leasehold.fencing.Dialect;
import leasehold.fencing.FencingColumn;
import leasehold.fencing.FencingTable;
import leasehold.fencing.FencingValidator;
import leasehold.fencing.HttpFencing;
import leasehold.fencing.ParamStyle;
import leasehold.fencing.RedisFencing;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** The blocking client as a program in Java has it, on one file. */
@Timeout(60)
class BlockingTest {
    private static final Duration SHORT = Duration.ofMillis(200);
    /** What nothing here waits out. */
    private static final Duration LONG = Duration.ofHours(1);
    private static final Duration SLACK = Duration.ofSeconds(2);

    @TempDir Path folder;
    private BlockingClient client;
    private BlockingClient other;

    @BeforeEach
    void connect() {
        String url = "sqlite://" + folder.resolve("locks.db");
        client = Leasehold.connect(url).blocking();
        other = Leasehold.connect(url).blocking();
    }

    @AfterEach
    void close() {
        client.close();
        other.close();
    }

    @Test
    void tryWithResourcesGivesBack() throws Exception {
        long fence;
        try (BlockingLease lease = client.acquire("a", new LockOptions().note("Java's").ttl(LONG))) {
            fence = lease.getFencingToken();
            assertEquals("a", lease.getName());
            assertTrue(lease.isHeld());
            Duration left = lease.getRemaining();
            assertTrue(left.compareTo(LONG) <= 0 && left.compareTo(LONG.dividedBy(2)) > 0, left.toString());
            assertNull(lease.getLostReason());
            assertEquals(LockMode.EXCLUSIVE, lease.getMode());
            assertTrue(other.isLocked("a"));
            assertEquals("Java's", other.inspect("a").getHolders().get(0).getClient().getNote());
            assertTrue(other.tryAcquire("a").isEmpty());
        }
        assertFalse(other.isLocked("a"));
        try (BlockingLease lease = other.tryAcquire("a").orElseThrow()) {
            assertTrue(lease.getFencingToken() > fence);
        }
    }

    @Test
    void resourcesGiveBackWhereTheBodyFails() throws Exception {
        var mine = new IllegalStateException("mine");
        var thrown = assertThrows(IllegalStateException.class, () -> {
            try (BlockingLease lease = client.acquire("a", new LockOptions().ttl(LONG))) {
                assertTrue(lease.isHeld());
                throw mine;
            }
        });
        assertSame(mine, thrown);
        assertFalse(other.isLocked("a"));
    }

    @Test
    void releaseSaysWhatItFound() throws Exception {
        BlockingLease lease = client.acquire("a");
        assertEquals(ReleaseStatus.RELEASED, lease.release());
        assertEquals(ReleaseStatus.ALREADY_RELEASED, lease.release());
        assertFalse(lease.isHeld());
        lease.close();
    }

    @Test
    void aWaitRunsOut() throws Exception {
        try (BlockingLease held = client.acquire("a")) {
            long start = System.nanoTime();
            var error = assertThrows(
                    LockTimeoutException.class, () -> other.acquire("a", new LockOptions().wait(SHORT)));
            Duration took = Duration.ofNanos(System.nanoTime() - start);
            assertTrue(took.compareTo(SHORT) >= 0 && took.compareTo(SHORT.plus(SLACK)) < 0, took.toString());
            assertEquals("LOCK_TIMEOUT", error.getCode());
            assertEquals("a", error.getLock());
            assertTrue(error.getRetryable());
            awaitWaiting(0);
            assertTrue(held.isHeld());
        }
    }

    @Test
    void aFixedTermIsLostAndTold() throws Exception {
        BlockingLease lease = client.acquire("a", new LockOptions().ttl(SHORT).renew(false));
        var told = new CompletableFuture<LostReason>();
        lease.onLost(told::complete);
        assertEquals(LostReason.EXPIRED, told.get(60, SECONDS));
        assertFalse(lease.isHeld());
        assertEquals(Duration.ZERO, lease.getRemaining());
        var error = assertThrows(LockLostException.class, lease::check);
        assertEquals(LostReason.EXPIRED, error.getReason());
        assertThrows(LockLostException.class, () -> lease.extend(LONG));
        assertEquals(ReleaseStatus.LOST, lease.release());
    }

    @Test
    void resourcesTellOfALoss() {
        assertThrows(LockLostException.class, () -> {
            try (BlockingLease lease = client.acquire("a", new LockOptions().ttl(SHORT).renew(false))) {
                var told = new CompletableFuture<LostReason>();
                lease.onLost(told::complete);
                told.get(60, SECONDS);
            }
        });
        var mine = new IllegalStateException("mine");
        var thrown = assertThrows(IllegalStateException.class, () -> {
            try (BlockingLease lease = client.acquire("a", new LockOptions().ttl(LONG))) {
                other.forceRelease("a", "a test");
                assertThrows(LockLostException.class, () -> lease.extend(LONG));
                throw mine;
            }
        });
        assertSame(mine, thrown);
        assertInstanceOf(LockLostException.class, thrown.getSuppressed()[0]);
    }

    @Test
    void aBodyThatLostItsLockDidNotSucceed() throws Exception {
        var options = new LockOptions().ttl(LONG);
        var error = assertThrows(LockLostException.class, () -> client.withLock("a", options, lease -> {
            assertEquals(lease.getFencingToken(), other.forceRelease("a", "a test"));
            // The eviction is heard of at a renewal.
            assertThrows(LockLostException.class, () -> lease.extend(LONG));
            return "done";
        }));
        assertEquals(LostReason.REVOKED, error.getReason());
    }

    @Test
    void aBodyGivesItsResultOrItsOwnError() throws Exception {
        assertEquals("done", client.withLock("a", lease -> "done"));
        var mine = new Exception("mine");
        assertSame(mine, assertThrows(Exception.class, () -> client.withLock("a", lease -> {
            throw mine;
        })));
        assertFalse(other.isLocked("a"));
    }

    @Test
    void anInterruptInTheBodyHidesNeitherItsResultNorALoss() throws Exception {
        Integer result = client.withLock("a", lease -> {
            Thread.currentThread().interrupt();
            return 7;
        });
        assertTrue(Thread.interrupted(), "it is still to be seen");
        assertEquals(7, result);
        var error = assertThrows(LockLostException.class, () -> client.withLock("a", lease -> {
            assertEquals(lease.getFencingToken(), other.forceRelease("a", "a test"));
            // The eviction is heard of at a renewal.
            assertThrows(LockLostException.class, () -> lease.extend(LONG));
            Thread.currentThread().interrupt();
            return 7;
        }));
        assertTrue(Thread.interrupted(), "it is still to be seen");
        assertEquals(LostReason.REVOKED, error.getReason());
    }

    @Test
    void anInterruptedCloseEndsTheClientAndIsStillSeen() throws Exception {
        BlockingLease lease = client.acquire("a", new LockOptions().ttl(LONG));
        Thread.currentThread().interrupt();
        client.close();
        assertTrue(Thread.interrupted(), "it is still to be seen");
        // It goes on in the background, and nothing tells when it is done.
        while (other.isLocked("a")) {
            Thread.sleep(1);
        }
        assertFalse(lease.isHeld());
    }

    @Test
    void checkExtendAndTouch() throws Exception {
        try (BlockingLease lease = client.acquire("a", new LockOptions().maxHold(LONG.multipliedBy(3)))) {
            lease.check();
            lease.touch();
            assertThrows(LockLostException.class, () -> lease.check(LONG));
            lease.extend(LONG.multipliedBy(2));
            lease.check(LONG);
        }
    }

    @Test
    void anInterruptEndsAWait() throws Exception {
        try (BlockingLease held = client.acquire("a")) {
            var thrown = new CompletableFuture<Throwable>();
            var thread = new Thread(() -> {
                try {
                    other.acquire("a", new LockOptions().ttl(LONG)).close();
                    thrown.complete(null);
                } catch (Throwable error) {
                    thrown.complete(error);
                }
            });
            thread.start();
            awaitWaiting(1);
            thread.interrupt();
            assertInstanceOf(InterruptedException.class, thrown.get(60, SECONDS));
            awaitWaiting(0);
            assertTrue(held.isHeld());
        }
    }

    @Test
    void aFutureIsCompletedCancelledOrFailed() throws Exception {
        BlockingLease first = client.acquire("a");
        var second = other.acquireAsync("a", new LockOptions().ttl(LONG));
        var failing = other.acquireAsync("a", new LockOptions().wait(SHORT));
        assertInstanceOf(
                LockTimeoutException.class,
                assertThrows(ExecutionException.class, () -> failing.get(60, SECONDS)).getCause());
        first.release();
        BlockingLease lease = second.get(60, SECONDS);
        assertTrue(lease.getFencingToken() > first.getFencingToken());
        var third = client.acquireAsync("a", new LockOptions().ttl(LONG));
        assertTrue(third.cancel(true));
        assertThrows(CancellationException.class, third::get);
        assertEquals(ReleaseStatus.RELEASED, lease.release());
        // The attempt that was cancelled may have been granted at the last moment, and gives back then.
        while (!other.list().isEmpty()) {
            Thread.sleep(1);
        }
    }

    @Test
    void whatFollowsAFutureMayBlock() throws Exception {
        // More than Dispatchers.Default has threads, or Dispatchers.IO as a rule.
        int count = Math.max(64, Runtime.getRuntime().availableProcessors()) + 1;
        var told = new CountDownLatch(count);
        var enough = new CompletableFuture<Void>();
        var done = new ArrayList<CompletableFuture<Void>>();
        try (BlockingLease held = client.acquire("a")) {
            for (int reader = 0; reader < count; reader++) {
                done.add(other.acquireAsync("a", new LockOptions().shared()).thenAccept(lease -> {
                    told.countDown();
                    enough.join();
                    lease.close();
                }));
            }
            awaitWaiting(count);
            assertTrue(held.isHeld());
        }
        try {
            assertTrue(told.await(20, SECONDS), told.getCount() + " were not told");
        } finally {
            enough.complete(null);
        }
        for (var one : done) {
            one.get(60, SECONDS);
        }
    }

    @Test
    void aFutureThatTimesOutLeavesTheQueue() throws Exception {
        try (BlockingLease held = client.acquire("a")) {
            var late = other.acquireAsync("a", new LockOptions().ttl(LONG));
            awaitWaiting(1);
            late.orTimeout(1, MILLISECONDS);
            var error = assertThrows(ExecutionException.class, () -> late.get(60, SECONDS));
            assertInstanceOf(TimeoutException.class, error.getCause());
            awaitWaiting(0);
            assertTrue(held.isHeld());
        }
    }

    @Test
    void virtualThreadsThatWaitKeepNoOtherFromRunning() throws Exception {
        assumeTrue(Runtime.version().feature() >= 21, "there are no virtual threads before Java 21");
        var held = new CompletableFuture<Void>();
        var enough = new CompletableFuture<Void>();
        var holder = virtual(() -> client.withLock("a", lease -> {
            held.complete(null);
            return enough.get();
        }));
        held.get(60, SECONDS);
        // One more than there are threads to carry them.
        var waiting = new ArrayList<FutureTask<Void>>();
        for (int carrier = 0; carrier <= Runtime.getRuntime().availableProcessors(); carrier++) {
            waiting.add(virtual(() -> client.acquire("a").close()));
        }
        awaitWaiting(waiting.size());
        // Interrupts it.
        assertTrue(waiting.remove(0).cancel(true));
        awaitWaiting(waiting.size());
        enough.complete(null);
        holder.get(60, SECONDS);
        for (var one : waiting) {
            one.get(60, SECONDS);
        }
        assertFalse(other.isLocked("a"));
    }

    @Test
    void kindsAndOwners() throws Exception {
        var shared = new LockOptions().shared();
        try (BlockingLease one = client.acquire("rw", shared); BlockingLease two = other.acquire("rw", shared)) {
            assertEquals(List.of(LockMode.SHARED, LockMode.SHARED), List.of(one.getMode(), two.getMode()));
            assertTrue(client.tryAcquire("rw").isEmpty());
        }
        try (BlockingLease some = client.acquire("s", new LockOptions().permits(2, 3))) {
            assertEquals(LockMode.PERMITS, some.getMode());
            assertTrue(other.tryAcquire("s", new LockOptions().permits(2, 3)).isEmpty());
            other.acquire("s", new LockOptions().permits(1, 3)).close();
        }
        Owner owner = client.newOwner();
        var mine = new LockOptions().owner(owner);
        try (BlockingLease outer = client.acquire("o", mine); BlockingLease inner = client.acquire("o", mine)) {
            assertEquals(outer.getFencingToken(), inner.getFencingToken());
            assertEquals(owner, inner.getOwner());
        }
        assertFalse(other.isLocked("o"));
    }

    @Test
    void severalAtOnce() throws Exception {
        var both = List.of(client.lock("b", new LockOptions().note("both")), client.lock("a"));
        try (BlockingMultiLease leases = client.acquireAll(both)) {
            assertEquals(List.of("b", "a"), leases.stream().map(BlockingLease::getName).toList());
            assertTrue(leases.isHeld());
            leases.extend(LONG);
            leases.check(LONG.dividedBy(2));
            assertEquals("both", other.inspect("b").getHolders().get(0).getClient().getNote());
            assertTrue(other.tryAcquireAll(List.of(other.lock("c"), other.lock("a"))).isEmpty());
            assertThrows(LockTimeoutException.class, () -> other.acquireAll(List.of(other.lock("a")), SHORT));
            assertRefused("another client", () -> other.acquireAll(both));
            var next = other.acquireAllAsync(List.of(other.lock("a"), other.lock("c")));
            awaitWaiting(1);
            assertEquals(ReleaseStatus.RELEASED, leases.get(1).release());
            next.get(60, SECONDS).close();
        }
        assertEquals(List.of(), other.list());
        String done = client.withLocks(both, SHORT, leases -> leases.size() + " held");
        assertEquals("2 held", done);
        var mine = new Exception("mine");
        assertSame(mine, assertThrows(Exception.class, () -> client.withLocks(both, leases -> {
            throw mine;
        })));
        var error = assertThrows(LockLostException.class, () -> client.withLocks(both, leases -> {
            assertEquals(leases.get(0).getFencingToken(), other.forceRelease("b", "a test"));
            // The eviction is heard of at a renewal.
            return assertThrows(LockLostException.class, () -> leases.extend(LONG)).getCode();
        }));
        assertEquals(LostReason.REVOKED, error.getReason());
        assertEquals(List.of(), other.list());
    }

    @Test
    void guardsAndAChosenTtl() throws Exception {
        var gate = new FencingValidator();
        var reports = new AdaptiveTtl();
        reports.recordHold(SHORT);
        reports.recordWait(Duration.ZERO);
        var adapted = reports.wrap(client.lock("a", new LockOptions().note("chosen"))).blocking();
        String done = adapted.withLock(lease -> {
            assertEquals("chosen", other.inspect("a").getHolders().get(0).getClient().getNote());
            var fence = HttpFencing.parse(HttpFencing.format(lease));
            gate.validate(fence.getLock(), fence.getFencingToken());
            return "done by " + fence.getLock();
        });
        assertEquals("done by a", done);
        assertEquals(2, reports.estimate().getSamples());
        try (BlockingLease lease = adapted.acquire()) {
            gate.validate("a", lease.getFencingToken());
            var late = assertThrows(LockLostException.class, () -> gate.validate("a", lease.getFencingToken() - 1));
            assertEquals(LostReason.SUPERSEDED, late.getReason());
            var arguments = RedisFencing.arguments(lease.getFencingToken(), "DECRBY", "left", "3");
            assertEquals(List.of("" + lease.getFencingToken(), "DECRBY", "left", "3"), arguments);
        }
        assertEquals(List.of("fence", "left"), RedisFencing.keys("fence", "left"));
        assertEquals(1, new FencingTable("fences", Dialect.POSTGRESQL, ParamStyle.DOLLAR).getValidateSql().size());
        assertEquals("fence <= ?", new FencingColumn("fence", Dialect.SQLITE).getWhereSql());
        assertRefused("invalid table name", () -> new FencingTable("a b", Dialect.MYSQL));
        assertFalse(other.isLocked("a"));
    }

    @Test
    void badInputIsNamed() {
        assertRefused("lock name is empty", () -> client.acquire(""));
        assertRefused("ttl is -1", () -> client.acquire("a", new LockOptions().ttl(Duration.ofSeconds(-1))));
        assertRefused("ttl is 0", () -> client.tryAcquire("a", new LockOptions().ttl(Duration.ZERO)));
        assertRefused("wait is -1", () -> client.acquireAsync("a", new LockOptions().wait(Duration.ofSeconds(-1))).get());
        assertRefused("max_hold is ", () -> client.acquire("a", new LockOptions().maxHold(Duration.ofSeconds(Long.MAX_VALUE))));
        assertRefused("permits: invalid value: integer `-1`", () -> client.acquire("a", new LockOptions().permits(-1, 3)));
        assertRefused("257", () -> client.acquire("a", new LockOptions().note("x".repeat(257))));
        assertRefused("128 bits", () -> new Owner(BigInteger.ONE.negate()));
        assertRefused("limit: invalid value: integer `-1`", () -> client.list("", null, -1));
        assertRefused("nonsense", () -> Leasehold.connect("nonsense"));
        assertThrows(NullPointerException.class, () -> client.acquire(null));
        assertThrows(NullPointerException.class, () -> client.acquire("a", null));
        assertThrows(NullPointerException.class, () -> new LockOptions().ttl(null));
    }

    /** Polls: nobody is told when another comes or goes. */
    private void awaitWaiting(long count) throws Exception {
        while (client.inspect("a").getWaiterCount() != count) {
            Thread.sleep(1);
        }
    }

    private interface Call {
        void run() throws Exception;
    }

    /** Runs it in a virtual thread. Java 17, for which this is compiled, has none. */
    private static FutureTask<Void> virtual(Call call) throws Exception {
        var task = new FutureTask<Void>(() -> {
            call.run();
            return null;
        });
        Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, task);
        return task;
    }

    private static void assertRefused(String says, Call call) {
        Throwable error = assertThrows(Exception.class, call::run);
        // A future wraps what it failed with.
        Throwable own = error instanceof ExecutionException ? error.getCause() : error;
        assertInstanceOf(InvalidInputException.class, own);
        assertEquals("INVALID_INPUT", ((LockException) own).getCode());
        assertTrue(own.getMessage().contains(says), own.getMessage());
    }
}
