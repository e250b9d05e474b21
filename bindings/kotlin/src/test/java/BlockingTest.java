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
import leasehold.fencing.Vendor;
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

/** The blocking API from Java, with two clients on one SQLite file. */
@Timeout(60)
class BlockingTest {
    private static final Duration SHORT = Duration.ofMillis(200);
    /** Longer than any test runs. */
    private static final Duration LONG = Duration.ofHours(1);

    @TempDir Path directory;
    private BlockingClient client;
    private BlockingClient other;

    @BeforeEach
    void connect() {
        String url = "sqlite://" + directory.resolve("locks.db");
        client = Leasehold.connect(url).blocking();
        other = Leasehold.connect(url).blocking();
    }

    @AfterEach
    void close() {
        client.close();
        other.close();
    }

    @Test
    void tryWithResourcesReleases() throws Exception {
        long token;
        try (BlockingLease lease = client.acquire("a", new LockOptions().note("from Java").ttl(LONG))) {
            token = lease.getFencingToken();
            assertEquals("a", lease.getName());
            assertTrue(lease.isHeld());
            Duration remaining = lease.getRemaining();
            assertTrue(remaining.compareTo(LONG) <= 0 && remaining.compareTo(LONG.dividedBy(2)) > 0, remaining.toString());
            assertNull(lease.getLostReason());
            assertEquals(LockMode.EXCLUSIVE, lease.getMode());
            assertTrue(other.isLocked("a"));
            assertEquals("from Java", other.inspect("a").getHolders().get(0).getClient().getNote());
            assertTrue(other.tryAcquire("a").isEmpty());
        }
        assertFalse(other.isLocked("a"));
        try (BlockingLease lease = other.tryAcquire("a").orElseThrow()) {
            assertTrue(lease.getFencingToken() > token);
        }
    }

    @Test
    void tryWithResourcesReleasesIfBodyThrows() throws Exception {
        var bodyError = new IllegalStateException("from the body");
        var thrown = assertThrows(IllegalStateException.class, () -> {
            try (BlockingLease lease = client.acquire("a", new LockOptions().ttl(LONG))) {
                assertTrue(lease.isHeld());
                throw bodyError;
            }
        });
        assertSame(bodyError, thrown);
        assertFalse(other.isLocked("a"));
    }

    @Test
    void releaseReturnsStatus() throws Exception {
        BlockingLease lease = client.acquire("a");
        assertEquals(ReleaseStatus.RELEASED, lease.release());
        assertEquals(ReleaseStatus.ALREADY_RELEASED, lease.release());
        assertFalse(lease.isHeld());
        lease.close();
    }

    @Test
    void waitTimesOut() throws Exception {
        try (BlockingLease held = client.acquire("a")) {
            long start = System.nanoTime();
            var error = assertThrows(
                    LockTimeoutException.class, () -> other.acquire("a", new LockOptions().wait(SHORT)));
            Duration elapsed = Duration.ofNanos(System.nanoTime() - start);
            assertTrue(elapsed.compareTo(SHORT) >= 0, elapsed.toString());
            assertEquals("LOCK_TIMEOUT", error.getCode());
            assertEquals("a", error.getLock());
            assertTrue(error.getRetryable());
            awaitWaiters(0);
            assertTrue(held.isHeld());
        }
    }

    @Test
    void nonRenewingLeaseExpiresAndNotifiesHolder() throws Exception {
        BlockingLease lease = client.acquire("a", new LockOptions().ttl(SHORT).renew(false));
        var lostReason = new CompletableFuture<LostReason>();
        lease.onLost(lostReason::complete);
        assertEquals(LostReason.EXPIRED, lostReason.get(60, SECONDS));
        assertFalse(lease.isHeld());
        assertEquals(Duration.ZERO, lease.getRemaining());
        var error = assertThrows(LockLostException.class, lease::check);
        assertEquals(LostReason.EXPIRED, error.getReason());
        assertThrows(LockLostException.class, () -> lease.extend(LONG));
        assertEquals(ReleaseStatus.LOST, lease.release());
    }

    @Test
    void tryWithResourcesReportsLoss() {
        assertThrows(LockLostException.class, () -> {
            try (BlockingLease lease = client.acquire("a", new LockOptions().ttl(SHORT).renew(false))) {
                var lostReason = new CompletableFuture<LostReason>();
                lease.onLost(lostReason::complete);
                lostReason.get(60, SECONDS);
            }
        });
        var bodyError = new IllegalStateException("from the body");
        var thrown = assertThrows(IllegalStateException.class, () -> {
            try (BlockingLease lease = client.acquire("a", new LockOptions().ttl(LONG))) {
                other.forceRelease("a", "a test");
                assertThrows(LockLostException.class, () -> lease.extend(LONG));
                throw bodyError;
            }
        });
        assertSame(bodyError, thrown);
        assertInstanceOf(LockLostException.class, thrown.getSuppressed()[0]);
    }

    @Test
    void withLockThrowsIfLeaseWasLost() throws Exception {
        var options = new LockOptions().ttl(LONG);
        var error = assertThrows(LockLostException.class, () -> client.withLock("a", options, lease -> {
            assertTrue(other.forceRelease("a", "a test"));
            // The holder learns of a force release at its next renewal.
            assertThrows(LockLostException.class, () -> lease.extend(LONG));
            return "done";
        }));
        assertEquals(LostReason.REVOKED, error.getReason());
    }

    @Test
    void withLockPropagatesResultOrException() throws Exception {
        assertEquals("done", client.withLock("a", lease -> "done"));
        var bodyError = new Exception("from the body");
        assertSame(bodyError, assertThrows(Exception.class, () -> client.withLock("a", lease -> {
            throw bodyError;
        })));
        assertFalse(other.isLocked("a"));
    }

    @Test
    void interruptInBodyHidesNeitherResultNorLoss() throws Exception {
        Integer result = client.withLock("a", lease -> {
            Thread.currentThread().interrupt();
            return 7;
        });
        assertTrue(Thread.interrupted(), "the interrupt flag must stay set");
        assertEquals(7, result);
        var error = assertThrows(LockLostException.class, () -> client.withLock("a", lease -> {
            assertTrue(other.forceRelease("a", "a test"));
            // The holder learns of a force release at its next renewal.
            assertThrows(LockLostException.class, () -> lease.extend(LONG));
            Thread.currentThread().interrupt();
            return 7;
        }));
        assertTrue(Thread.interrupted(), "the interrupt flag must stay set");
        assertEquals(LostReason.REVOKED, error.getReason());
    }

    @Test
    void interruptedCloseEndsLeasesAndKeepsInterruptFlag() throws Exception {
        BlockingLease lease = client.acquire("a", new LockOptions().ttl(LONG));
        Thread.currentThread().interrupt();
        client.close();
        assertTrue(Thread.interrupted(), "the interrupt flag must stay set");
        assertFalse(lease.isHeld());
    }

    @Test
    void interruptedReleaseWaitsForTheStore() throws Exception {
        for (int round = 0; round < 20; round++) {
            BlockingLease lease = client.acquire("a", new LockOptions().ttl(LONG));
            Thread.currentThread().interrupt();
            assertEquals(leasehold.ReleaseStatus.RELEASED, lease.release());
            assertTrue(Thread.interrupted(), "the interrupt flag must stay set");
            assertFalse(other.isLocked("a"));
        }
    }

    @Test
    void endOfLeadershipIsReported() throws Exception {
        var ended = new CompletableFuture<leasehold.LeaseEvent>();
        try (var leadership = client.election("primary").campaign()) {
            leadership.onEnd(ended::complete);
            assertFalse(ended.isDone());
        }
        assertTrue(ended.getNow(null) instanceof leasehold.LeaseEvent.Released);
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
    void interruptEndsWait() throws Exception {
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
            awaitWaiters(1);
            thread.interrupt();
            assertInstanceOf(InterruptedException.class, thrown.get(60, SECONDS));
            awaitWaiters(0);
            assertTrue(held.isHeld());
        }
    }

    @Test
    void futureCanCompleteFailOrBeCancelled() throws Exception {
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
        // The cancelled attempt may have been granted at the last moment. If so, it is released in the background.
        while (!other.list().isEmpty()) {
            Thread.sleep(1);
        }
    }

    @Test
    void dependentStagesOfFutureCanBlock() throws Exception {
        // More than the number of threads in Dispatchers.Default or, by default, in Dispatchers.IO.
        int count = Math.max(64, Runtime.getRuntime().availableProcessors()) + 1;
        var started = new CountDownLatch(count);
        var finish = new CompletableFuture<Void>();
        var stages = new ArrayList<CompletableFuture<Void>>();
        try (BlockingLease held = client.acquire("a")) {
            for (int reader = 0; reader < count; reader++) {
                stages.add(other.acquireAsync("a", new LockOptions().shared()).thenAccept(lease -> {
                    started.countDown();
                    finish.join();
                    lease.close();
                }));
            }
            awaitWaiters(count);
            assertTrue(held.isHeld());
        }
        try {
            assertTrue(started.await(20, SECONDS), started.getCount() + " stages did not start");
        } finally {
            finish.complete(null);
        }
        for (var stage : stages) {
            stage.get(60, SECONDS);
        }
    }

    @Test
    void timedOutFutureLeavesQueue() throws Exception {
        try (BlockingLease held = client.acquire("a")) {
            var future = other.acquireAsync("a", new LockOptions().ttl(LONG));
            awaitWaiters(1);
            future.orTimeout(1, MILLISECONDS);
            var error = assertThrows(ExecutionException.class, () -> future.get(60, SECONDS));
            assertInstanceOf(TimeoutException.class, error.getCause());
            awaitWaiters(0);
            assertTrue(held.isHeld());
        }
    }

    @Test
    void waitingVirtualThreadsDoNotPinCarriers() throws Exception {
        assumeTrue(Runtime.version().feature() >= 21, "virtual threads require Java 21");
        var held = new CompletableFuture<Void>();
        var finish = new CompletableFuture<Void>();
        var holder = startVirtual(() -> client.withLock("a", lease -> {
            held.complete(null);
            return finish.get();
        }));
        held.get(60, SECONDS);
        // One more waiter than there are carrier threads.
        var waiters = new ArrayList<FutureTask<Void>>();
        for (int carrier = 0; carrier <= Runtime.getRuntime().availableProcessors(); carrier++) {
            waiters.add(startVirtual(() -> client.acquire("a").close()));
        }
        awaitWaiters(waiters.size());
        // Interrupts the first waiter.
        assertTrue(waiters.remove(0).cancel(true));
        awaitWaiters(waiters.size());
        finish.complete(null);
        holder.get(60, SECONDS);
        for (var waiter : waiters) {
            waiter.get(60, SECONDS);
        }
        assertFalse(other.isLocked("a"));
    }

    @Test
    void supportsLockModesAndOwners() throws Exception {
        var shared = new LockOptions().shared();
        try (BlockingLease one = client.acquire("rw", shared); BlockingLease two = other.acquire("rw", shared)) {
            assertEquals(List.of(LockMode.SHARED, LockMode.SHARED), List.of(one.getMode(), two.getMode()));
            assertTrue(client.tryAcquire("rw").isEmpty());
        }
        try (BlockingLease permits = client.acquire("s", new LockOptions().permits(2, 3))) {
            assertEquals(LockMode.PERMITS, permits.getMode());
            assertTrue(other.tryAcquire("s", new LockOptions().permits(2, 3)).isEmpty());
            other.acquire("s", new LockOptions().permits(1, 3)).close();
        }
        Owner owner = client.newOwner();
        var owned = new LockOptions().owner(owner);
        try (BlockingLease outer = client.acquire("o", owned); BlockingLease inner = client.acquire("o", owned)) {
            assertEquals(outer.getFencingToken(), inner.getFencingToken());
            assertEquals(owner, inner.getOwner());
        }
        assertFalse(other.isLocked("o"));
    }

    @Test
    void acquiresMultipleLocksTogether() throws Exception {
        var both = List.of(client.lock("b", new LockOptions().note("both")), client.lock("a"));
        try (BlockingMultiLease leases = client.acquireAll(both)) {
            assertEquals(List.of("b", "a"), leases.stream().map(BlockingLease::getName).toList());
            assertTrue(leases.isHeld());
            leases.extend(LONG);
            leases.check(LONG.dividedBy(2));
            assertEquals("both", other.inspect("b").getHolders().get(0).getClient().getNote());
            assertTrue(other.tryAcquireAll(List.of(other.lock("c"), other.lock("a"))).isEmpty());
            assertThrows(LockTimeoutException.class, () -> other.acquireAll(List.of(other.lock("a")), SHORT));
            assertRejected("another client", () -> other.acquireAll(both));
            var next = other.acquireAllAsync(List.of(other.lock("a"), other.lock("c")));
            awaitWaiters(1);
            assertEquals(ReleaseStatus.RELEASED, leases.get(1).release());
            next.get(60, SECONDS).close();
        }
        assertEquals(List.of(), other.list());
        String done = client.withLocks(both, SHORT, leases -> leases.size() + " held");
        assertEquals("2 held", done);
        var bodyError = new Exception("from the body");
        assertSame(bodyError, assertThrows(Exception.class, () -> client.withLocks(both, leases -> {
            throw bodyError;
        })));
        var error = assertThrows(LockLostException.class, () -> client.withLocks(both, leases -> {
            assertTrue(other.forceRelease("b", "a test"));
            // The holder learns of a force release at its next renewal.
            return assertThrows(LockLostException.class, () -> leases.extend(LONG)).getCode();
        }));
        assertEquals(LostReason.REVOKED, error.getReason());
        assertEquals(List.of(), other.list());
    }

    @Test
    void supportsFencingHelpersAndAdaptiveTtl() throws Exception {
        var validator = new FencingValidator();
        var adaptiveTtl = new AdaptiveTtl();
        adaptiveTtl.recordHold(SHORT);
        adaptiveTtl.recordWait(Duration.ZERO);
        var adaptiveLock = adaptiveTtl.wrap(client.lock("a", new LockOptions().note("adaptive"))).blocking();
        String done = adaptiveLock.withLock(lease -> {
            assertEquals("adaptive", other.inspect("a").getHolders().get(0).getClient().getNote());
            var header = HttpFencing.parse(HttpFencing.format(lease));
            validator.validate(header.getLock(), header.getFencingToken());
            return "done by " + header.getLock();
        });
        assertEquals("done by a", done);
        assertEquals(2, adaptiveTtl.estimate().getSamples());
        try (BlockingLease lease = adaptiveLock.acquire()) {
            validator.validate("a", lease.getFencingToken());
            var stale = assertThrows(LockLostException.class, () -> validator.validate("a", lease.getFencingToken() - 1));
            assertEquals(LostReason.SUPERSEDED, stale.getReason());
            var arguments = RedisFencing.arguments(lease.getFencingToken(), "DECRBY", "left", "3");
            assertEquals(List.of("" + lease.getFencingToken(), "DECRBY", "left", "3"), arguments);
        }
        assertEquals(List.of("fence", "left"), RedisFencing.keys("fence", "left"));
        assertEquals(1, new FencingTable("fences", Vendor.POSTGRESQL, ParamStyle.DOLLAR).getValidateSql().size());
        assertEquals("fence <= ?", new FencingColumn("fence", Vendor.SQLITE).getWhereSql());
        assertRejected("invalid table name", () -> new FencingTable("a b", Vendor.MYSQL));
        assertFalse(other.isLocked("a"));
    }

    @Test
    void invalidInputIsRejected() {
        assertRejected("lock name is empty", () -> client.acquire(""));
        assertRejected("ttl is -1", () -> client.acquire("a", new LockOptions().ttl(Duration.ofSeconds(-1))));
        assertRejected("ttl is 0", () -> client.tryAcquire("a", new LockOptions().ttl(Duration.ZERO)));
        assertRejected("wait is -1", () -> client.acquireAsync("a", new LockOptions().wait(Duration.ofSeconds(-1))).get());
        assertRejected("max_hold is ", () -> client.acquire("a", new LockOptions().maxHold(Duration.ofSeconds(Long.MAX_VALUE))));
        assertRejected("permits: invalid value: integer `-1`", () -> client.acquire("a", new LockOptions().permits(-1, 3)));
        assertRejected("257", () -> client.acquire("a", new LockOptions().note("x".repeat(257))));
        assertRejected("128 bits", () -> new Owner(BigInteger.ONE.negate()));
        assertRejected("limit: invalid value: integer `-1`", () -> client.list("", null, -1));
        assertRejected("nonsense", () -> Leasehold.connect("nonsense"));
        assertThrows(NullPointerException.class, () -> client.acquire(null));
        assertThrows(NullPointerException.class, () -> client.acquire("a", null));
        assertThrows(NullPointerException.class, () -> new LockOptions().ttl(null));
    }

    /** Polls, because there is no event for a change in the number of waiters. */
    private void awaitWaiters(long count) throws Exception {
        while (client.inspect("a").getWaiterCount() != count) {
            Thread.sleep(1);
        }
    }

    private interface Call {
        void run() throws Exception;
    }

    /** Runs the call in a virtual thread. It uses reflection because the tests are compiled for Java 17. */
    private static FutureTask<Void> startVirtual(Call call) throws Exception {
        var task = new FutureTask<Void>(() -> {
            call.run();
            return null;
        });
        Thread.class.getMethod("startVirtualThread", Runnable.class).invoke(null, task);
        return task;
    }

    private static void assertRejected(String messagePart, Call call) {
        Throwable error = assertThrows(Exception.class, call::run);
        // A future wraps its failure in an ExecutionException.
        Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
        assertInstanceOf(InvalidInputException.class, cause);
        assertEquals("INVALID_INPUT", ((LockException) cause).getCode());
        assertTrue(cause.getMessage().contains(messagePart), cause.getMessage());
    }
}
