import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import java.io.IOException;
import java.lang.ref.WeakReference;
import java.time.Duration;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeoutException;
import leasehold.BlockingClient;
import leasehold.InvalidInputException;
import leasehold.LockLostException;
import leasehold.LockOptions;
import leasehold.spring.LeaseholdLockRegistry;
import leasehold.testing.TestStore;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.springframework.integration.util.CheckedCallable;

/** The contract of Spring Integration's {@code LockRegistry}. examples/frameworks/jvm tests it in Spring Boot. */
@Timeout(60)
class LockRegistryTest {
    private final TestStore store = new TestStore();
    private final BlockingClient client = store.client().blocking();
    private final LeaseholdLockRegistry locks = new LeaseholdLockRegistry(client);

    @AfterEach
    void close() {
        client.close();
    }

    @Test
    void isReentrantAcrossObtainCalls() throws Exception {
        locks.obtain("a").lock();
        System.gc();
        assertTrue(locks.obtain("a").tryLock());
        assertFalse(locks.obtain("b").isHeldByCurrentThread());
        locks.obtain("a").unlock();
        assertTrue(client.isLocked("a"));
        locks.obtain("a").unlock();
        assertFalse(client.isLocked("a"));
    }

    @Test
    void excludesOtherThreadsAndRegistries() throws Exception {
        locks.executeLocked("a", () -> {
            assertFalse(CompletableFuture.supplyAsync(locks.obtain("a")::tryLock).get(60, SECONDS));
            var unlock = CompletableFuture.runAsync(locks.obtain("a")::unlock);
            assertInstanceOf(IllegalMonitorStateException.class, assertThrows(ExecutionException.class, unlock::get).getCause());
            store.advance(Duration.ofHours(1));
            var other = new LeaseholdLockRegistry(client);
            assertThrows(TimeoutException.class, () -> other.executeLocked("a", Duration.ZERO, () -> fail("the lock is busy")));
        });
    }

    @Test
    void executeLockedUnlocksAfterResultOrException() throws Exception {
        assertEquals("result", locks.executeLocked("a", () -> "result"));
        assertThrows(IOException.class, () -> locks.executeLocked("a", () -> {
            throw new IOException();
        }));
        assertFalse(client.isLocked("a"));
    }

    /** This compiles only if the methods declare the callback's exception. */
    @Test
    void executeLockedDeclaresCheckedExceptions() throws InterruptedException, TimeoutException {
        CheckedCallable<String, IOException> failing = () -> {
            throw new IOException("failed");
        };
        try {
            fail(locks.executeLocked("a", failing));
        } catch (IOException error) {
            assertEquals("failed", error.getMessage());
        }
        try {
            fail(locks.executeLocked("a", Duration.ZERO, failing));
        } catch (IOException error) {
            assertEquals("failed", error.getMessage());
        }
    }

    @Test
    void interruptEndsTheWaitOfExecuteLocked() throws Exception {
        locks.obtain("a").lock();
        var waiter = new FutureTask<>(() -> locks.executeLocked("a", () -> "the lock is busy"));
        var thread = new Thread(waiter);
        thread.start();
        awaitWaiters(1);
        thread.interrupt();
        assertInstanceOf(InterruptedException.class, assertThrows(ExecutionException.class, waiter::get).getCause());
        awaitWaiters(0);
    }

    @Test
    void lossIsReportedOnUnlockAndTheKeyStaysUsable() throws Exception {
        assertThrows(LockLostException.class, () -> locks.executeLocked("a", () -> store.lose("a")));
        assertTrue(locks.obtain("a").tryLock());
    }

    @Test
    void retainsOnlyTheKeysOfHeldLocks() throws Exception {
        var busy = client.acquire("busy");
        var keys = List.of(useKey("free", true), useKey("busy", false));
        while (keys.stream().anyMatch(key -> key.get() != null)) {
            System.gc();
            Thread.sleep(10);
        }
        busy.close();
    }

    @Test
    void keysAreLockNamesAndOptionsApply() throws Exception {
        var expiring = new LeaseholdLockRegistry(client, new LockOptions().ttl(Duration.ofSeconds(5)).renew(false));
        for (Object key : List.of("a", 1, 2L, UUID.randomUUID())) {
            expiring.obtain(key).lock();
            assertTrue(client.isLocked(key.toString()));
        }
        store.advance(Duration.ofSeconds(6));
        assertFalse(client.isLocked("a"));
        var error = assertThrows(InvalidInputException.class, () -> locks.obtain(new Object()));
        assertTrue(error.getMessage().contains("java.lang.Object"), error.getMessage());
    }

    /** Tries a lock with a copy of its name, so that only the registry can keep the copy reachable. */
    private WeakReference<String> useKey(String name, boolean isFree) {
        String key = new String(name);
        assertEquals(isFree, locks.obtain(key).tryLock());
        if (isFree) {
            locks.obtain(key).unlock();
        }
        return new WeakReference<>(key);
    }

    private void awaitWaiters(long count) throws Exception {
        while (client.inspect("a").getWaiterCount() != count) {
            Thread.sleep(1);
        }
    }
}
