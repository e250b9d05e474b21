import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.concurrent.CompletableFuture;
import leasehold.BlockingClient;
import leasehold.BlockingLease;
import leasehold.LockLostException;
import leasehold.LostReason;
import leasehold.testing.TestStore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** A loss interrupts the holder only if it asks, and only until the release. */
@Timeout(60)
class InterruptOnLossTest {
    private final TestStore store = new TestStore();
    private final BlockingClient client = store.client().blocking();

    @Test
    void blockedBodyEndsWithTheLoss() {
        var error = assertThrows(LockLostException.class, () -> client.withLocks(List.of(client.lock("a"), client.lock("b")), leases -> {
            leases.interruptOnLoss();
            store.lose("b");
            return new CompletableFuture<String>().get();
        }));
        assertEquals(LostReason.REVOKED, error.getReason());
    }

    @Test
    void releaseClearsTheInterrupt() throws Exception {
        BlockingLease lease = client.acquire("a");
        store.lose("a");
        lease.interruptOnLoss();
        assertTrue(Thread.currentThread().isInterrupted());
        assertThrows(LockLostException.class, lease::close);
        lease.interruptOnLoss();
        assertFalse(Thread.interrupted());
    }

    @Test
    void otherInterruptsAreKept() {
        assertThrows(InterruptedException.class, () -> client.withLock("a", lease -> {
            lease.interruptOnLoss();
            Thread.currentThread().interrupt();
            return new CompletableFuture<String>().get();
        }));
    }

    @Test
    void holderIsNotInterruptedByDefault() throws Exception {
        var lost = new CompletableFuture<LostReason>();
        client.acquire("a").onLost(lost::complete);
        store.lose("a");
        lost.get();
        assertFalse(Thread.interrupted());
    }
}
