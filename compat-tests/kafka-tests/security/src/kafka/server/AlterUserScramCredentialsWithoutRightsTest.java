package kafka.server;

import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;

/** Kafka's authorizer for these tests denies one API. Here the user has no right at all, so it makes no offsets topic first. */
public class AlterUserScramCredentialsWithoutRightsTest extends AlterUserScramCredentialsRequestNotAuthorizedTest {
    @BeforeEach
    @Override
    public void setUp(TestInfo test) {
        doSetup(test, false);
    }
}
