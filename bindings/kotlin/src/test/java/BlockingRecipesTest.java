import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import leasehold.BlockingBarrierGuard;
import leasehold.BlockingClient;
import leasehold.BlockingCountDownLatch;
import leasehold.BlockingDoubleBarrier;
import leasehold.BlockingElection;
import leasehold.BlockingLeaderObserver;
import leasehold.BlockingLeadership;
import leasehold.BlockingLease;
import leasehold.InvalidInputException;
import leasehold.Leasehold;
import leasehold.LockLostException;
import leasehold.LockOptions;
import leasehold.LockTimeoutException;
import leasehold.LostReason;
import leasehold.Records;
import leasehold.ReleaseStatus;
import leasehold.TryAcquireResult;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Elections, latches, barriers and {@code tryAcquireEach} from Java, with two clients on one SQLite file. */
@Timeout(60)
class BlockingRecipesTest {
    private static final Duration SHORT = Duration.ofMillis(100);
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
    void observerSeesEachLeaderChange() throws Exception {
        BlockingElection election = client.election("e", new LockOptions().ttl(LONG).note("from Java"));
        BlockingLeaderObserver observer = other.election("e").observe();
        assertNull(observer.next());
        try (BlockingLeadership leadership = election.campaign("one")) {
            assertTrue(leadership.isLeader());
            var leader = observer.next();
            assertNotNull(leader);
            assertEquals(leadership.getFencingToken(), leader.getFencingToken());
            assertEquals(List.of("one", "from Java"), List.of(Records.getText(leader), leader.getClient().getNote()));
            leadership.proclaim(new byte[] {0, -1});
            assertArrayEquals(new byte[] {0, -1}, observer.next().getValue());
            assertTrue(other.election("e").tryCampaign().isEmpty());
            assertThrows(
                    LockTimeoutException.class,
                    () -> other.election("e", new LockOptions().wait(SHORT)).campaign());
        }
        assertNull(observer.next());
        assertNull(other.election("e").leader());
        assertEquals("two", client.election("e").withLeadership("two", leadership -> Records.getText(observer.next())));
        var error = assertThrows(LockLostException.class, () -> client.election("e").withLeadership("three", leadership -> {
            assertTrue(other.forceRelease("e", "a test"));
            // The holder learns of a force release at its next renewal.
            return assertThrows(LockLostException.class, () -> leadership.extend(LONG)).getCode();
        }));
        assertEquals(LostReason.REVOKED, error.getReason());
    }

    @Test
    void latchOpensAtZero() throws Exception {
        BlockingCountDownLatch latch = client.countDownLatch("l", 2);
        assertThrows(LockTimeoutException.class, () -> latch.await(SHORT));
        var opened = CompletableFuture.runAsync(() -> {
            try {
                other.countDownLatch("l", 2, LONG).await();
            } catch (InterruptedException interrupt) {
                throw new IllegalStateException(interrupt);
            }
        });
        assertEquals(1, latch.countDown());
        assertEquals(1, other.countDownLatch("l", 2).count());
        assertEquals(0, latch.countDown(5));
        opened.get(60, SECONDS);
        latch.await();
        assertThrows(InvalidInputException.class, () -> other.countDownLatch("l", 3).count());
    }

    @Test
    void partiesEnterAndLeaveBarrierTogether() throws Exception {
        BlockingDoubleBarrier barrier = client.doubleBarrier("b", 2, LONG);
        var otherParty = CompletableFuture.supplyAsync(() -> {
            try {
                return other.doubleBarrier("b", 2).withBarrier(LONG, guard -> guard.getFencingToken());
            } catch (Exception error) {
                throw new IllegalStateException(error);
            }
        });
        try (BlockingBarrierGuard guard = barrier.enter(LONG)) {
            assertTrue(guard.isHeld());
            assertFalse(otherParty.isDone());
            guard.leave();
            assertEquals(ReleaseStatus.ALREADY_RELEASED, guard.release());
            assertTrue(otherParty.get(60, SECONDS) > 0);
        }
        assertThrows(LockTimeoutException.class, () -> barrier.enter(SHORT));
        var bodyError = new Exception("from the body");
        assertSame(bodyError, assertThrows(Exception.class, () -> client.doubleBarrier("c", 1).withBarrier(guard -> {
            throw bodyError;
        })));
        assertEquals("done", client.doubleBarrier("c", 1).withBarrier(guard -> "done"));
        assertFalse(other.isLocked("c"));
    }

    @Test
    void tryAcquireEachReturnsIndependentResults() throws Exception {
        try (BlockingLease held = other.acquire("b"); BlockingLease reader = other.acquire("c", new LockOptions().shared())) {
            List<TryAcquireResult> results = client.tryAcquireEach(List.of(
                    client.lock("a"), client.lock("b"), client.lock("c", new LockOptions().permits(1, 2))));
            try (BlockingLease lease = results.get(0).getLease().orElseThrow()) {
                assertNull(results.get(0).getError());
                assertTrue(lease.isHeld() && held.isHeld() && reader.isHeld());
            }
            assertTrue(results.get(1).getLease().isEmpty());
            assertNull(results.get(1).getError());
            assertInstanceOf(InvalidInputException.class, results.get(2).getError());
        }
        assertEquals(List.of(), client.list());
        assertEquals(0, client.deadlockStats().getVictims());
    }
}
