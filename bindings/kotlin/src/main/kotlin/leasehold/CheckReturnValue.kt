package leasehold

/**
 * Marks a method whose result must be used, such as a call that can refuse, or the setter of an immutable options class.
 * Error Prone recognizes an annotation of this name in any package.
 */
@Retention(AnnotationRetention.RUNTIME)
@Target(AnnotationTarget.CLASS, AnnotationTarget.FUNCTION)
internal annotation class CheckReturnValue
