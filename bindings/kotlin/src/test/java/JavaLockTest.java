import static java.util.concurrent.TimeUnit.HOURS;
import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.locks.Lock;
import leasehold.BlockingClient;
import leasehold.InvalidInputException;
import leasehold.JavaLock;
import leasehold.LockLostException;
import leasehold.LockOptions;
import leasehold.LockTimeoutException;
import leasehold.testing.TestStore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The {@code java.util.concurrent.locks.Lock} adapter. These tests also cover {@code TestStore} from Java. */
@Timeout(60)
class JavaLockTest {
    private final TestStore store = new TestStore();
    private final BlockingClient client = store.client().blocking();
    private final JavaLock lock = client.lock("a").asJavaLock();

    @Test
    void isReentrantPerThread() throws Exception {
        lock.lock();
        long token = lock.getLease().getFencingToken();
        assertTrue(lock.tryLock());
        assertEquals(token, lock.getLease().getFencingToken());
        lock.unlock();
        assertFalse(new Task<Boolean>(lock::tryLock).get());
        lock.unlock();
        assertFalse(client.isLocked("a"));
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
    }

    @Test
    void onlyTheAcquiringThreadCanUnlock() throws Exception {
        lock.lock();
        new Task<>(() -> assertThrows(IllegalMonitorStateException.class, lock::unlock)).get();
        assertTrue(lock.isHeldByCurrentThread());
        lock.unlock();
    }

    @Test
    void timedTryLockWaits() throws Exception {
        lock.lock();
        assertFalse(new Task<>(() -> lock.tryLock(-1, HOURS)).get());
        var expiring = new Task<>(() -> lock.tryLock(1, HOURS));
        awaitWaiters(1);
        store.advance(Duration.ofMinutes(61));
        assertFalse(expiring.get());
        awaitWaiters(0);
        var granted = new Task<>(() -> lock.tryLock(Long.MAX_VALUE, MILLISECONDS));
        awaitWaiters(1);
        lock.unlock();
        assertTrue(granted.get());
        client.close();
    }

    @Test
    void interruptEndsOnlyAnInterruptibleWait() throws Exception {
        lock.lock();
        var interruptible = new Task<>(() -> {
            lock.lockInterruptibly();
            return null;
        });
        var uninterruptible = new Task<>(() -> {
            lock.lock();
            boolean interrupted = Thread.interrupted();
            lock.unlock();
            return interrupted;
        });
        awaitWaiters(2);
        uninterruptible.thread.interrupt();
        interruptible.thread.interrupt();
        assertInstanceOf(InterruptedException.class, assertThrows(ExecutionException.class, interruptible::get).getCause());
        awaitWaiters(1);
        lock.unlock();
        assertTrue(uninterruptible.get());
    }

    @Test
    void unlockAfterLossThrowsAndDoesNotAffectNextHolder() throws Exception {
        lock.lock();
        assertTrue(store.lose("a"));
        assertThrows(LockLostException.class, lock::lock);
        assertFalse(lock.isHeldByCurrentThread());
        assertTrue(new Task<Boolean>(lock::tryLock).get());
        assertThrows(LockLostException.class, lock::unlock);
        assertThrows(IllegalMonitorStateException.class, lock::unlock);
        assertTrue(client.isLocked("a"));
        client.close();
    }

    @Test
    void threadThatSkipsUnlockAfterLossGetsNewLease() throws Exception {
        lock.lock();
        lock.lock();
        long lostToken = lock.getLease().getFencingToken();
        lock.getLease().interruptOnLoss();
        store.lose("a");
        assertFalse(lock.isHeldByCurrentThread());
        assertTrue(lock.tryLock(1, HOURS));
        assertTrue(lock.getLease().getFencingToken() > lostToken);
        lock.unlock();
        assertFalse(client.isLocked("a"));
    }

    @Test
    void reentryAfterLossThrowsOnlyOnce() throws Exception {
        lock.lock();
        store.lose("a");
        assertThrows(LockLostException.class, lock::tryLock);
        assertTrue(lock.tryLock());
        lock.unlock();
        assertFalse(client.isLocked("a"));
    }

    @Test
    void waitOptionLimitsOnlyTheMethodsWithoutTheirOwn() throws Exception {
        JavaLock impatient = client.lock("a", new LockOptions().wait(Duration.ZERO)).asJavaLock();
        lock.lock();
        assertThrows(LockTimeoutException.class, impatient::lockInterruptibly);
        assertThrows(LockTimeoutException.class, impatient::lock);
        var timed = new Task<>(() -> impatient.tryLock(1, HOURS));
        awaitWaiters(1);
        lock.unlock();
        assertTrue(timed.get());
        client.close();
    }

    @Test
    void conditionsAndOwnersAreRejected() {
        Lock standard = lock;
        assertThrows(UnsupportedOperationException.class, standard::newCondition);
        var owned = client.lock("a", new LockOptions().owner(client.newOwner()));
        assertThrows(InvalidInputException.class, owned::asJavaLock);
    }

    private void awaitWaiters(long count) throws Exception {
        while (client.inspect("a").getWaiterCount() != count) {
            Thread.sleep(1);
        }
    }

    /** Runs in a new thread. */
    private static final class Task<T> extends FutureTask<T> {
        final Thread thread = new Thread(this);

        Task(Callable<T> body) {
            super(body);
            thread.start();
        }
    }
}
