package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.ArrayList;
import java.util.List;
import leasehold.LockLostException;
import leasehold.spring.LeaseholdLockRegistry;
import leasehold.testing.TestStore;
import org.junit.jupiter.api.Test;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Import;
import org.springframework.integration.transaction.PseudoTransactionManager;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionTemplate;

/** Spring Boot adds leasehold's listener to a transaction manager that the application defines. */
class TransactionIT {
    @EnableAutoConfiguration
    @Import(RecordingManager.class)
    static class Configuration {}

    static class RecordingManager extends PseudoTransactionManager {
        final List<String> outcomes = new ArrayList<>();

        @Override
        protected void doCommit(DefaultTransactionStatus status) {
            outcomes.add("commit");
        }

        @Override
        protected void doRollback(DefaultTransactionStatus status) {
            outcomes.add("rollback");
        }
    }

    @Test
    void transactionUnderALostLeaseIsRolledBack() {
        var store = new TestStore();
        var locks = new LeaseholdLockRegistry(store.client().blocking());
        try (var context = new SpringApplicationBuilder(Configuration.class).web(WebApplicationType.NONE).run()) {
            var manager = context.getBean(RecordingManager.class);
            var transaction = new TransactionTemplate(manager);
            assertThrows(LockLostException.class, () -> locks.executeLocked("a", () -> {
                transaction.executeWithoutResult(status -> {});
                transaction.executeWithoutResult(status -> store.lose("a"));
            }));
            assertEquals(List.of("commit", "rollback"), manager.outcomes);
        }
    }
}
