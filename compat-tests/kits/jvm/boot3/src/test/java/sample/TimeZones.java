package sample;

import java.time.ZoneId;
import java.util.Arrays;
import java.util.concurrent.CountDownLatch;
import java.util.logging.LogManager;
import java.util.logging.Logger;
import org.mockito.Mockito;
import org.springframework.kafka.test.EmbeddedKafkaKraftBroker;
import org.testcontainers.kafka.KafkaContainer;

/** The kit is first called when this JVM needs a time zone. The arguments after the first are classes that are loaded before. */
public final class TimeZones {
    private static final CountDownLatch LOGGING_STARTS = new CountDownLatch(1);

    private TimeZones() { }

    public static void premain(String options) {
        needZone();
    }

    public static void main(String[] arguments) throws Exception {
        for (int index = 1; index < arguments.length; index++) {
            Class.forName(arguments[index], false, TimeZones.class.getClassLoader());
        }
        switch (arguments[0]) {
            case "plain" -> needZone();
            case "logging" -> {
                Thread logger = new Thread(() -> Logger.getLogger("orders"));
                logger.start();
                LOGGING_STARTS.await();
                needZone();
                logger.join();
                // The kit's own thread is a daemon, and has yet to print its line.
                for (Thread thread : Thread.getAllStackTraces().keySet()) {
                    if (thread.getName().startsWith("ottla-install")) {
                        thread.join();
                    }
                }
            }
            case "mocks" -> Mocks.start();
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        System.out.println("the program has ended");
    }

    private static void needZone() {
        ZoneId.of("Europe/Paris");
    }

    /** Needs a time zone at the moment when the kit needs the log manager. */
    public static final class Manager extends LogManager {
        public Manager() throws InterruptedException {
            LOGGING_STARTS.countDown();
            while (Thread.getAllStackTraces().values().stream().flatMap(Arrays::stream)
                .noneMatch(frame -> frame.getMethodName().equals("getPlatformMBeanServer"))) {
                Thread.sleep(20);
            }
            needZone();
        }
    }

    private static final class Mocks {
        static void start() {
            var container = Mockito.mock(KafkaContainer.class);
            var broker = Mockito.mock(EmbeddedKafkaKraftBroker.class);
            needZone();
            container.start();
            broker.afterPropertiesSet();
            Mockito.verify(container).start();
            Mockito.verify(broker).afterPropertiesSet();
            Mockito.verifyNoMoreInteractions(container, broker);
        }
    }
}
