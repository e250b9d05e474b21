package example;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.concurrent.TimeoutException;
import leasehold.spring.LeaseholdLockRegistry;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.http.HttpStatus;
import org.springframework.http.ProblemDetail;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;

/** Updates each account in one request at a time, across all instances. */
@RestController
class AccountController {
    record Receipt(long balance, long fencingToken) {}

    private final LeaseholdLockRegistry locks;
    private final Path directory;

    AccountController(LeaseholdLockRegistry locks, @Value("${example.directory}") String directory) {
        this.locks = locks;
        this.directory = Path.of(directory);
    }

    @PostMapping("/accounts/{id}/deposits")
    Receipt deposit(@PathVariable long id, @RequestParam long amount, @RequestParam(defaultValue = "5") int waitSeconds)
            throws IOException, InterruptedException, TimeoutException {
        String key = "account:" + id;
        return locks.executeLocked(key, Duration.ofSeconds(waitSeconds), () -> {
            long fencingToken = locks.obtain(key).getLease().getFencingToken();
            return new Receipt(addToBalance(id, amount), fencingToken);
        });
    }

    @ExceptionHandler(TimeoutException.class)
    ProblemDetail busy() {
        return ProblemDetail.forStatusAndDetail(HttpStatus.CONFLICT, "The account is busy. Retry later.");
    }

    /** Without the lock, concurrent calls would overwrite each other's updates. */
    private long addToBalance(long id, long amount) throws IOException {
        Path file = directory.resolve("account-" + id + ".txt");
        long balance = amount + (Files.exists(file) ? Long.parseLong(Files.readString(file)) : 0);
        Files.writeString(file, Long.toString(balance));
        return balance;
    }
}
