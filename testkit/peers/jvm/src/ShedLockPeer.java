import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.jdbctemplate.JdbcTemplateLockProvider;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;

/** ShedLock's {@code JdbcTemplateLockProvider} with the database's clock. It never waits. */
final class ShedLockPeer {
    private final LockProvider provider;
    private SimpleLock lock;

    ShedLockPeer(String url) {
        URI uri = URI.create(url);
        String driver = uri.getScheme().equals("postgres") ? "postgresql" : "mariadb";
        String jdbcUrl = "jdbc:" + driver + "://" + uri.getHost() + ":" + uri.getPort() + uri.getPath();
        JdbcTemplate template = new JdbcTemplate(new SingleConnectionDataSource(jdbcUrl, uri.getUserInfo(), "", true));
        template.execute("SELECT 1");
        provider = new JdbcTemplateLockProvider(
                JdbcTemplateLockProvider.Configuration.builder().withJdbcTemplate(template).usingDbTime().build());
    }

    String execute(String[] args) {
        switch (args[0]) {
            case "acquire":
                Duration atMost = Duration.ofMillis(Long.parseLong(args[2]));
                Optional<SimpleLock> granted =
                        provider.lock(new LockConfiguration(Instant.now(), args[1], atMost, Duration.ZERO));
                lock = granted.orElse(lock);
                return granted.isPresent() ? "held" : "busy";
            case "release":
                lock.unlock();
                return "unknown";
            default:
                throw new IllegalArgumentException("unsupported command: " + String.join(" ", args));
        }
    }
}
