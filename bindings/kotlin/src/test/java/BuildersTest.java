import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import leasehold.*;
import leasehold.testing.TestStore;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Each value of an options class reaches the core. Where its effect is slow, the error for an invalid value shows that. */
@Timeout(60)
class BuildersTest {
    private static final Duration HOUR = Duration.ofHours(1);
    private static final Duration NEGATIVE = Duration.ofSeconds(-1);

    private final BlockingClient client = new TestStore().client().blocking();

    @Test
    void clientOptions(@TempDir Path directory) throws Exception {
        Path audit = directory.resolve("audit.jsonl");
        var metrics = new MetricsOptions().labels(Map.of("region", "eu")).groups(List.of("invoice*"));
        try (BlockingClient configured = Leasehold.connect("memory://", new ClientOptions().audit(audit).metrics(metrics)).blocking()) {
            configured.acquire("invoice7").close();
            configured.forceRelease("a", "a test");
            assertTrue(Files.readString(audit).contains("a test"));
            String text = configured.metricsText();
            assertTrue(text.contains("region=\"eu\"") && text.contains("group=\"invoice*\""), text);
        }
        assertRejected("depth", () -> Leasehold.connect("memory://", new ClientOptions().deadlockSearchDepth(0)));
        assertRejected("max_delay", () -> Leasehold.connect("memory://", new ClientOptions().retry(new RetryPolicy().maxDelay(NEGATIVE))));
    }

    @Test
    void rateLimiterOptions() throws Exception {
        var bucket = client.rateLimiter("r", new RateLimiterOptions(1, HOUR).algorithm(RateAlgorithm.TOKEN_BUCKET).burst(3));
        assertTrue(bucket.tryAcquire(3).getAllowed());
        assertFalse(bucket.tryAcquire().getAllowed());
    }

    @Test
    void sagaOptions() {
        var steps = List.of(BlockingSagaStep.<String>of("a", task -> {}));
        assertRejected("ttl", () -> client.saga("s", Codec.jsonString(), steps, new SagaOptions().ttl(NEGATIVE).retention(HOUR)));
        assertRejected("retention", () -> client.saga("s", Codec.jsonString(), steps, new SagaOptions().retention(NEGATIVE).ttl(HOUR)));
    }

    @Test
    void registrationOptions() throws Exception {
        var options = new RegistrationOptions().id("one").metadata(Map.of("k", "v")).ttl(HOUR).wait(Duration.ZERO);
        BlockingService service = client.service("s");
        try (BlockingRegistration registration = service.register(options)) {
            assertEquals("one", registration.getId());
            assertTrue(registration.getRemaining().toMinutes() > 30);
            assertEquals(Map.of("k", "v"), Records.getMetadataMap(service.instances().get(0)));
            assertThrows(LockTimeoutException.class, () -> service.register(options));
        }
    }

    private static void assertRejected(String text, Executable call) {
        String message = assertThrows(InvalidInputException.class, call).getMessage();
        assertTrue(message.contains(text), message);
    }
}
