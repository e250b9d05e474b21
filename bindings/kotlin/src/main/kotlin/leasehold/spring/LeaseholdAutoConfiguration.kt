package leasehold.spring

import org.springframework.beans.factory.config.BeanPostProcessor
import org.springframework.transaction.ConfigurableTransactionManager
import org.springframework.util.ClassUtils

/**
 * Adds a [LeaseholdTransactionListener] to each transaction manager. Spring Boot finds this class by itself. To leave it out:
 *
 *     spring.autoconfigure.exclude=leasehold.spring.LeaseholdAutoConfiguration
 */
// Spring Boot would add a listener bean only to the manager that it creates itself.
public class LeaseholdAutoConfiguration : BeanPostProcessor {
    /** False in an application without `spring-tx`, or with a version before 6.1. */
    private val hasListeners =
        ClassUtils.isPresent("org.springframework.transaction.ConfigurableTransactionManager", javaClass.classLoader)

    override fun postProcessAfterInitialization(bean: Any, beanName: String): Any {
        if (hasListeners) Managers.addListener(bean)
        return bean
    }
}

/** A class of its own, which is loaded only if Spring's transaction classes exist. */
private object Managers {
    fun addListener(bean: Any) {
        if (bean is ConfigurableTransactionManager) bean.addListener(LeaseholdTransactionListener())
    }
}
