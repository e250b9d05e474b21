package leasehold.spring

import org.springframework.beans.factory.config.BeanFactoryPostProcessor
import org.springframework.beans.factory.config.BeanPostProcessor
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory
import org.springframework.transaction.ConfigurableTransactionManager
import org.springframework.util.ClassUtils

/**
 * Adds a [LeaseholdTransactionListener] to each transaction manager. Spring Boot finds this class by itself. To leave it out:
 *
 *     spring.autoconfigure.exclude=leasehold.spring.LeaseholdAutoConfiguration
 */
// Spring Boot would add a listener bean only to the manager that it creates itself.
public class LeaseholdAutoConfiguration : BeanFactoryPostProcessor {
    /** False in an application without `spring-tx`, or with a version before 6.1. */
    private val hasListeners =
        ClassUtils.isPresent("org.springframework.transaction.ConfigurableTransactionManager", javaClass.classLoader)

    override fun postProcessBeanFactory(beanFactory: ConfigurableListableBeanFactory) {
        if (hasListeners) Managers.register(beanFactory)
    }
}

/** A class of its own, which is loaded only if Spring's transaction classes exist. */
private object Managers : BeanPostProcessor {
    /** A post-processor that is itself a bean would miss the managers that other post-processors depend on. */
    fun register(factory: ConfigurableListableBeanFactory) {
        factory.addBeanPostProcessor(this)
        factory.singletonNames.forEach { addListener(factory.getSingleton(it)) }
    }

    override fun postProcessAfterInitialization(bean: Any, beanName: String): Any {
        addListener(bean)
        return bean
    }

    private fun addListener(bean: Any?) {
        if (bean !is ConfigurableTransactionManager) return
        val listener = LeaseholdTransactionListener()
        try {
            // Preferred, because a class-based proxy does not forward the final getter and setter.
            bean.addListener(listener)
        } catch (_: UnsupportedOperationException) {
            val listeners = ArrayList(bean.transactionExecutionListeners)
            listeners.add(listener)
            bean.setTransactionExecutionListeners(listeners)
        }
    }
}
