package example;

import static org.awaitility.Awaitility.await;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The application's executable jar, running in its own process. It tries to write the report every second. */
final class Instance {
    /** A wait that takes longer than this has hung. */
    static final Duration HANG_TIMEOUT = Duration.ofMinutes(2);

    private static final HttpClient HTTP = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    final Process process;
    private final Path log;

    Instance(String storeUrl, Path directory) throws IOException {
        log = Files.createTempFile(directory, "instance", ".log");
        var builder = new ProcessBuilder(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1",
                "-Djava.io.tmpdir=" + directory,
                "-jar",
                "target/example.jar",
                "--server.address=127.0.0.1",
                "--server.port=0",
                "--example.directory=" + directory,
                "--example.report-cron=* * * * * *",
                "--logging.level.net.javacrumbs.shedlock.core=debug");
        builder.environment().put("LEASEHOLD_URL", storeUrl);
        process = builder.redirectErrorStream(true).redirectOutput(log.toFile()).start();
        Runtime.getRuntime().addShutdownHook(new Thread(process::destroyForcibly));
    }

    /** Waits for the instance to start, and sends a request. */
    CompletableFuture<HttpResponse<String>> post(String path) throws IOException {
        URI uri = URI.create("http://127.0.0.1:" + awaitLog("Tomcat started on port (\\d+) ").group(1) + path);
        var request = HttpRequest.newBuilder(uri).timeout(HANG_TIMEOUT).POST(HttpRequest.BodyPublishers.noBody());
        return HTTP.sendAsync(request.build(), HttpResponse.BodyHandlers.ofString());
    }

    /** Waits until the log contains a match of {@code regex}. Fails with the log if the process exits first. */
    Matcher awaitLog(String regex) throws IOException {
        Pattern pattern = Pattern.compile(regex);
        await(regex).atMost(HANG_TIMEOUT).pollDelay(Duration.ZERO)
                .until(() -> !process.isAlive() || pattern.matcher(Files.readString(log)).find());
        String text = Files.readString(log);
        Matcher matcher = pattern.matcher(text);
        assertTrue(matcher.find(), text);
        return matcher;
    }
}
