import static org.junit.jupiter.api.Assertions.assertThrows;

import leasehold.ClientOptions;
import leasehold.Credentials;
import leasehold.CredentialsProvider;
import leasehold.Leasehold;
import leasehold.UnsupportedException;
import org.junit.jupiter.api.Test;

/** A provider can be written in Java. {@code CredentialsTest} covers its behavior. */
class JavaCredentialsTest {
    @Test
    void aStoreWithoutCredentialsRejectsAProvider() {
        var provider = CredentialsProvider.blocking(() -> new Credentials("token"));
        assertThrows(UnsupportedException.class, () -> Leasehold.connect("memory://", new ClientOptions().credentials(provider)));
    }
}
