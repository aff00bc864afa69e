package ottla.test;

import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Fills parameters of the type {@link Ottla}. Each test gets a broker of its own, which its {@code @BeforeEach} and
 * {@code @AfterEach} methods share. A {@code @BeforeAll} method or a constructor gets the class's broker, and the tests then get
 * forks of that, unless they have this annotation themselves.
 */
@Target({ElementType.TYPE, ElementType.METHOD})
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(OttlaExtension.class)
public @interface WithOttla {
    /** The nodes of a local cluster; 0 is a single broker. */
    int brokers() default 0;

    /** Each as {@code NAME[:PARTITIONS[:REPLICAS]][:KEY=VALUE]...}. */
    String[] topics() default {};

    /** Each as {@code KEY=VALUE}. */
    String[] settings() default {};

    /** The path of a JSON Lines file of records. */
    String seed() default "";

    /** A release of Kafka, such as {@code 3.9}. */
    String asKafka() default "";

    /** {@code user:password}, for a broker with SASL or an authorizer. */
    String login() default "";
}
