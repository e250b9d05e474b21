package leasehold

/**
 * Marks a method whose result must be used, such as the setter of an immutable options class. Error Prone recognizes an
 * annotation of this name in any package.
 */
@Retention(AnnotationRetention.BINARY)
@Target(AnnotationTarget.CLASS, AnnotationTarget.FUNCTION)
internal annotation class CheckReturnValue
