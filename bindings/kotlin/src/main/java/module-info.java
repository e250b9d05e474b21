/** A distributed lock with fencing tokens. It is open, because JNA and the coroutine library use reflection. */
@SuppressWarnings({"requires-automatic", "requires-transitive-automatic"})
open module leasehold {
    requires transitive kotlin.stdlib;
    requires transitive kotlinx.coroutines.core;
    requires transitive java.sql;
    requires com.grack.nanojson;
    requires com.sun.jna;
    requires java.logging;
    requires org.slf4j;

    // For the optional integrations.
    requires static io.opentelemetry.api;
    requires static io.opentelemetry.context;
    requires static kotlinx.serialization.json;
    requires static micrometer.core;
    requires static net.javacrumbs.shedlock.core;
    requires static spring.beans;
    requires static spring.core;
    requires static spring.integration.core;
    requires static spring.tx;

    exports leasehold;
    exports leasehold.fencing;
    exports leasehold.micrometer;
    exports leasehold.opentelemetry;
    exports leasehold.shedlock;
    exports leasehold.spring;
    exports leasehold.testing;
}
