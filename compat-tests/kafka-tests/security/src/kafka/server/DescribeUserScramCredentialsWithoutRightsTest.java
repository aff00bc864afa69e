package kafka.server;

import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.TestInfo;

/**
 * Kafka's test first makes the offsets topic as its user without rights, which passes because its controller has no
 * authorizer. Ottla's broker denies that on purpose (FINDINGS.md), so that step is left out.
 */
public class DescribeUserScramCredentialsWithoutRightsTest extends DescribeUserScramCredentialsRequestNotAuthorizedTest {
    @BeforeEach
    @Override
    public void setUp(TestInfo test) {
        doSetup(test, false);
    }
}
