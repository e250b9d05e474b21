import static java.time.Duration.ZERO;
import static java.time.Duration.ofHours;
import static java.time.Duration.ofMinutes;
import static java.time.Duration.ofSeconds;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import leasehold.BlockingClient;
import leasehold.Leasehold;
import leasehold.Store;
import leasehold.StoreUnavailableException;
import leasehold.shedlock.LeaseholdLockProvider;
import leasehold.testing.TestStore;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockExtender;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The contract of ShedLock's {@code LockProvider}. examples/frameworks/jvm tests it in Spring Boot. */
@Timeout(60)
class LockProviderTest {
    private final TestStore store = new TestStore();
    private final BlockingClient client = store.client().blocking();
    private final LockProvider provider = new LeaseholdLockProvider(client);

    @AfterEach
    void close() {
        client.close();
    }

    @Test
    void isExclusiveAndNotReentrant() {
        SimpleLock lock = lock(ofMinutes(10), ZERO).orElseThrow();
        assertFalse(isFree());
        lock.unlock();
        assertTrue(isFree());
        assertThrows(IllegalStateException.class, lock::unlock);
    }

    @Test
    void expiresAfterLockAtMostForAndTheLockDelay() {
        SimpleLock expired = lock(ofMinutes(10), ZERO).orElseThrow();
        assertFreedBetween(ofSeconds(599), ofSeconds(661));
        lock(ofMinutes(10), ZERO).orElseThrow();
        expired.unlock();
        assertFalse(isFree());
    }

    @Test
    void renewalOutlastsLockAtMostFor() {
        SimpleLock lock = new LeaseholdLockProvider(client, true).lock(configuration(ofMinutes(10), ZERO)).orElseThrow();
        store.advance(ofHours(5));
        assertFalse(isFree());
        lock.unlock();
        assertTrue(isFree());
    }

    @Test
    void lockAtLeastForCountsFromTheGrant() {
        SimpleLock lock = lock(ofMinutes(10), ofMinutes(5)).orElseThrow();
        store.advance(ofMinutes(2));
        lock.unlock();
        assertFreedBetween(ofSeconds(179), ofSeconds(181));
    }

    @Test
    void extensionCountsFromNowAndInvalidatesTheOldLock() {
        SimpleLock lock = lock(ofMinutes(10), ZERO).orElseThrow();
        store.advance(ofMinutes(9));
        lock.extend(ofMinutes(20), ZERO).orElseThrow();
        assertThrows(IllegalStateException.class, lock::unlock);
        assertFreedBetween(ofMinutes(19), ofMinutes(23));
    }

    @Test
    void extensionReplacesLockAtLeastFor() {
        lock(ofHours(1), ofHours(1)).orElseThrow().extend(ofHours(1), ZERO).orElseThrow().unlock();
        lock(ofHours(1), ofMinutes(1)).orElseThrow().extend(ofHours(1), ofMinutes(20)).orElseThrow().unlock();
        assertFreedBetween(ofMinutes(19), ofMinutes(23));
    }

    @Test
    void extendedLockAtLeastForEndsOnRedis() throws Exception {
        try (BlockingClient redis = Leasehold.connect(Store.REDIS.url()).blocking()) {
            SimpleLock lock = new LeaseholdLockProvider(redis).lock(configuration(ofHours(1), ZERO)).orElseThrow();
            long start = System.nanoTime();
            lock.extend(ofHours(1), ofSeconds(1)).orElseThrow().unlock();
            redis.acquire("task").close();
            assertTrue(System.nanoTime() - start >= ofSeconds(1).toNanos());
        }
    }

    @Test
    void expiredLockCannotBeExtended() {
        SimpleLock lock = lock(ofMinutes(10), ZERO).orElseThrow();
        store.advance(ofMinutes(12));
        assertEquals(Optional.empty(), lock.extend(ofMinutes(10), ZERO));
        assertTrue(isFree());
    }

    @Test
    void interruptedTaskKeepsItsLockAndItsInterrupt() {
        Runnable task = () -> LockExtender.extendActiveLock(ofHours(1), ofMinutes(20));
        Thread.currentThread().interrupt();
        new DefaultLockingTaskExecutor(provider).executeWithLock(task, configuration(ofMinutes(1), ZERO));
        assertTrue(Thread.interrupted());
        assertFreedBetween(ofMinutes(19), ofMinutes(23));
    }

    @Test
    void lossIsLoggedAndDoesNotMaskTheTasksException() {
        Runnable task = () -> {
            store.advance(ofMinutes(12));
            throw new ArithmeticException();
        };
        List<String> messages = new CopyOnWriteArrayList<>();
        Logger logger = Logger.getLogger("leasehold");
        logger.setFilter(record -> messages.add(record.getMessage()));
        try {
            var executor = new DefaultLockingTaskExecutor(provider);
            assertThrows(ArithmeticException.class, () -> executor.executeWithLock(task, configuration(ofMinutes(10), ZERO)));
        } finally {
            logger.setFilter(null);
        }
        assertTrue(messages.stream().anyMatch(message -> message.contains("task \"task\" lost its lock")), messages::toString);
    }

    @Test
    void outageIsAnErrorInsteadOfABusyLock() {
        store.setOutage(true);
        assertThrows(StoreUnavailableException.class, () -> lock(ofMinutes(10), ZERO));
        store.setOutage(false);
    }

    private static LockConfiguration configuration(Duration atMost, Duration atLeast) {
        return new LockConfiguration(Instant.now(), "task", atMost, atLeast);
    }

    private Optional<SimpleLock> lock(Duration atMost, Duration atLeast) {
        return provider.lock(configuration(atMost, atLeast));
    }

    private boolean isFree() {
        Optional<SimpleLock> lock = lock(ofMinutes(1), ZERO);
        lock.ifPresent(SimpleLock::unlock);
        return lock.isPresent();
    }

    private void assertFreedBetween(Duration earliest, Duration latest) {
        store.advance(earliest);
        assertFalse(isFree());
        store.advance(latest.minus(earliest));
        assertTrue(isFree());
    }
}
