package example;

import leasehold.BlockingClient;
import leasehold.Leasehold;
import leasehold.shedlock.LeaseholdLockProvider;
import leasehold.spring.LeaseholdLockRegistry;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.spring.annotation.EnableSchedulerLock;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.scheduling.annotation.EnableScheduling;

@SpringBootApplication
@EnableScheduling
@EnableSchedulerLock(defaultLockAtMostFor = "10m")
public class Application {
    public static void main(String[] arguments) {
        SpringApplication.run(Application.class, arguments);
    }

    /** Spring closes the client at shutdown, after the last request. */
    @Bean
    BlockingClient leaseholdClient(@Value("${leasehold.url}") String url) {
        return Leasehold.connect(url).blocking();
    }

    @Bean
    LeaseholdLockRegistry lockRegistry(BlockingClient client) {
        return new LeaseholdLockRegistry(client);
    }

    @Bean
    LockProvider lockProvider(BlockingClient client) {
        return new LeaseholdLockProvider(client);
    }
}
