package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import leasehold.LockLostException;
import leasehold.spring.LeaseholdLockRegistry;
import leasehold.testing.TestStore;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.config.BeanFactoryPostProcessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.boot.WebApplicationType;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.core.Ordered;
import org.springframework.integration.transaction.PseudoTransactionManager;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionTemplate;

/** Spring Boot adds leasehold's listener to a transaction manager that the application defines. */
class TransactionIT {
    @EnableAutoConfiguration
    static class Configuration {}

    static class ImmutableListeners {
        static final TransactionExecutionListener LISTENER = new TransactionExecutionListener() {};

        @Bean
        RecordingManager manager() {
            var manager = new RecordingManager();
            manager.setTransactionExecutionListeners(List.of(LISTENER));
            return manager;
        }
    }

    static class OrderedProcessor implements BeanPostProcessor, Ordered {
        OrderedProcessor(RecordingManager dependency) {}

        @Override
        public int getOrder() {
            return 0;
        }
    }

    static class FactoryProcessor implements BeanFactoryPostProcessor {
        @Override
        public void postProcessBeanFactory(ConfigurableListableBeanFactory factory) {
            factory.getBean(RecordingManager.class);
        }
    }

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
        assertLossRollsBack(RecordingManager.class);
    }

    @Test
    void managerMayHaveAnImmutableListOfListeners() {
        var manager = assertLossRollsBack(ImmutableListeners.class);
        assertTrue(manager.getTransactionExecutionListeners().contains(ImmutableListeners.LISTENER));
    }

    @Test
    void managerMayBeCreatedForABeanPostProcessor() {
        assertLossRollsBack(RecordingManager.class, OrderedProcessor.class);
    }

    @Test
    void managerMayBeCreatedByAFactoryPostProcessor() {
        assertLossRollsBack(RecordingManager.class, FactoryProcessor.class);
    }

    private static RecordingManager assertLossRollsBack(Class<?>... beans) {
        var store = new TestStore();
        var locks = new LeaseholdLockRegistry(store.client().blocking());
        var application = new SpringApplicationBuilder(Configuration.class).sources(beans);
        try (var context = application.web(WebApplicationType.NONE).run()) {
            var manager = context.getBean(RecordingManager.class);
            var transaction = new TransactionTemplate(manager);
            assertThrows(LockLostException.class, () -> locks.executeLocked("a", () -> {
                transaction.executeWithoutResult(status -> {});
                transaction.executeWithoutResult(status -> store.lose("a"));
            }));
            assertEquals(List.of("commit", "rollback"), manager.outcomes);
            return manager;
        }
    }
}
