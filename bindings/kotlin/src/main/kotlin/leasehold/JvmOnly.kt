package leasehold

/** Exempts a function from the check against Android's API in pom.xml. It must not be called on Android. */
@Retention(AnnotationRetention.BINARY)
@Target(AnnotationTarget.FUNCTION)
internal annotation class JvmOnly
