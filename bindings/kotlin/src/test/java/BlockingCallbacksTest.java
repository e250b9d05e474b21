import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import leasehold.*;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Jobs, caches, sagas, services, limiters and batchers from Java. */
@Timeout(60)
class BlockingCallbacksTest {
    private static final Duration LONG = Duration.ofHours(1);
    private static final JobOptions EACH_SECOND = JobOptions.every(Duration.ofSeconds(1)).ttl(LONG);

    private final BlockingClient client = Leasehold.connect("memory://").blocking();

    @AfterEach
    void close() {
        client.close();
    }

    @Test
    void anInterruptEndsAJobDuringARunOrBetweenRuns() {
        assertThrows(InterruptedException.class, () -> client.scheduled("a", EACH_SECOND, tick -> {
            Thread.currentThread().interrupt();
            Thread.sleep(LONG.toMillis());
        }));
        assertThrows(InterruptedException.class, () -> client.scheduled("b", EACH_SECOND, tick -> Thread.currentThread().interrupt()));
    }

    @Test
    void cancellingAJobInterruptsItsRun() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        RunningJob job = client.startScheduled("j", EACH_SECOND, tick -> {
            started.countDown();
            Thread.sleep(LONG.toMillis());
        });
        started.await();
        job.cancel();
        job.stop();
        assertFalse(job.isRunning());
        assertEquals(JobStatus.CANCELLED, client.lastRun("j").getStatus());
    }

    @Test
    void stoppingAJobWaitsForItsRunUnlessTheRunStopsIt() throws Exception {
        CompletableFuture<RunningJob> job = new CompletableFuture<>();
        CountDownLatch stopped = new CountDownLatch(1);
        job.complete(client.startScheduled("j", EACH_SECOND, tick -> {
            job.get().stop();
            stopped.countDown();
            Thread.sleep(200);
        }));
        stopped.await();
        job.get().stop();
        assertEquals(JobStatus.SUCCEEDED, client.lastRun("j").getStatus());
    }

    @Test
    void anActionThatIgnoresItsInterruptIsNotRepeated() throws Exception {
        List<Integer> attempts = new ArrayList<>();
        BlockingSagaStep<String> step = BlockingSagaStep.<String>of("a", task -> {
            attempts.add(task.getAttempt());
            assertThrows(InterruptedException.class, () -> Thread.sleep(LONG.toMillis()));
        }).timeout(Duration.ofSeconds(1));
        assertEquals(SagaState.COMPENSATED, client.saga("s", Codec.jsonString(), List.of(step)).run("x", null).getState());
        assertEquals(1, attempts.size());
    }

    @Test
    void aLoaderRunsOnTheCallingThreadAndMayThrow() throws Exception {
        BlockingCache<String> cache = client.cache("c", Codec.jsonString(), new CacheOptions(LONG));
        assertThrows(IOException.class, () -> cache.getOrCompute("k", () -> {
            throw new IOException("no database");
        }));
        assertNull(cache.get("k"));
        Thread caller = Thread.currentThread();
        assertEquals("v", cache.getOrCompute("k", () -> {
            assertSame(caller, Thread.currentThread());
            return "v";
        }));
        assertEquals("v", cache.get("k"));
    }

    @Test
    void aStepIsInterruptedAtItsTimeout() throws Exception {
        List<String> undone = new ArrayList<>();
        BlockingSagaStep<String> reserve = BlockingSagaStep.<String, String>of("reserve", Codec.jsonString(), task -> task.getInput() + "!")
            .locks(input -> List.of(input))
            .compensate(task -> undone.add(task.result("reserve", Codec.jsonString())));
        BlockingSagaStep<String> charge = BlockingSagaStep.<String>of("charge", task -> Thread.sleep(LONG.toMillis()))
            .timeout(Duration.ofMillis(200))
            .retry(new SagaRetry().maxAttempts(1));
        SagaStatus status = client.saga("s", Codec.jsonString(), List.of(reserve, charge)).run("x", "sku");
        assertEquals(SagaState.COMPENSATED, status.getState());
        assertEquals(List.of("sku!"), undone);
        assertFalse(Thread.interrupted());
    }

    @Test
    void anInstanceIsListedUntilItIsClosed() throws Exception {
        BlockingService service = client.service("s");
        try (BlockingRegistration registration = service.register(new RegistrationOptions().id("a"))) {
            registration.setMetadata(Map.of("k", "v"));
            assertEquals(Map.of("k", "v"), Records.getMetadataMap(service.watch().next().get(0)));
        }
        assertEquals(List.of(), service.instances());
    }

    @Test
    void aLimiterAndABatcherRejectASecondCall() throws Exception {
        BlockingRateLimiter limiter = client.rateLimiter("r", new RateLimiterOptions(1, LONG));
        limiter.acquire();
        assertFalse(limiter.tryAcquire().getAllowed());
        BlockingBatcher batcher = client.batcher();
        boolean isBusy = batcher.withLock(client.lock("l"), lease -> batcher.tryAcquire(client.lock("l")).isEmpty());
        assertTrue(isBusy);
    }
}
