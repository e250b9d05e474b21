# R8 and ProGuard apply these rules to an application that depends on leasehold.

# JNA's native code finds its classes and their members by name.
-keep class com.sun.jna.* { *; }
-dontwarn java.awt.**

# JNA binds native methods by name, and lays out structures by reflection on their fields and annotations.
-keepclasseswithmembers class leasehold.internal.** { native <methods>; }
-keep class leasehold.internal.** extends com.sun.jna.Structure { <fields>; <init>(...); }
-keep interface leasehold.internal.** extends com.sun.jna.Callback { *; }
-keepattributes RuntimeVisibleAnnotations

# Log.kt finds an SLF4J provider by these names.
-keep interface org.slf4j.spi.SLF4JServiceProvider
-keep class org.slf4j.impl.StaticLoggerBinder

# These are used only on the JVM, or only if the application has them.
-dontwarn java.lang.System$Logger*
-dontwarn io.micrometer.**
-dontwarn io.opentelemetry.**
-dontwarn kotlinx.serialization.**
-dontwarn net.javacrumbs.shedlock.**
-dontwarn org.springframework.**
