package example;

import static example.Instance.HANG_TIMEOUT;
import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertFalse;

import leasehold.BlockingClient;
import leasehold.spring.LeaseholdLockRegistry;
import leasehold.testing.TestStore;
import org.junit.jupiter.api.Test;
import org.springframework.integration.leader.DefaultCandidate;
import org.springframework.integration.support.leader.LockRegistryLeaderInitiator;

/** Spring Integration's leader election re-enters its lock as a heartbeat, and relies on that to detect a loss. */
class LeaderInitiatorIT {
    private final TestStore store = new TestStore();

    @Test
    void leaderStepsDownAfterLosingItsLease() throws Exception {
        BlockingClient observer = store.client().blocking();
        var first = start("first");
        await().atMost(HANG_TIMEOUT).until(first.getContext()::isLeader);
        var second = start("second");
        await().atMost(HANG_TIMEOUT).until(() -> observer.inspect("leader").getWaiterCount() == 1);
        assertFalse(second.getContext().isLeader());

        store.lose("leader");
        await().atMost(HANG_TIMEOUT).until(() -> second.getContext().isLeader() && !first.getContext().isLeader());
        first.destroy();
        second.destroy();
    }

    private LockRegistryLeaderInitiator start(String id) {
        var registry = new LeaseholdLockRegistry(store.client().blocking());
        var initiator = new LockRegistryLeaderInitiator(registry, new DefaultCandidate(id, "leader"));
        initiator.start();
        return initiator;
    }
}
