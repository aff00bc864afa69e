package ottla.test.replace;

import java.time.zone.ZoneRules;
import java.time.zone.ZoneRulesProvider;
import java.util.Collections;
import java.util.List;
import java.util.NavigableMap;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import ottla.test.OttlaException;

/**
 * JUnit 4, MUnit, specs2 and Kafka itself look for no service. The JDK constructs this one when it first needs a time zone: as a
 * rule for the log, and at the latest while Kafka starts. It adds no zone.
 *
 * <p>Until the constructor returns, every thread that needs a zone waits, with whatever locks it holds. So the work is done by
 * a thread of its own, and the constructor waits for nothing else, and only for a while.
 */
public final class ZoneTrigger extends ZoneRulesProvider {
    private static final int PATIENCE_SECONDS = 10;

    private final List<StackWalker.StackFrame> callers = StackWalker.getInstance().walk(frames -> frames.collect(Collectors.toList()));
    private volatile boolean isLate;

    public ZoneTrigger() {
        Thread worker = new Thread(null, this::install, "ottla-install", 0, false);
        worker.setDaemon(true);
        worker.start();
        boolean wasInterrupted = Thread.interrupted();
        try {
            TimeUnit.SECONDS.timedJoin(worker, PATIENCE_SECONDS);
        } catch (InterruptedException e) {
            wasInterrupted = true;
        }
        isLate = true;
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void install() {
        try {
            // Another agent runs before Surefire has set ottla.enabled.
            if (callers.stream().noneMatch(frame -> frame.getMethodName().equals("premain"))) {
                Replacements.installAnywhere(callers.stream().map(StackWalker.StackFrame::getClassName).collect(Collectors.toList()));
            } else if (Replacements.isWanted()) {
                Replacements.say("another Java agent has needed the JVM's first time zone, so under plain JUnit 4, MUnit or specs2 "
                    + "a real Kafka may start; call Ottla.install() before it does");
            }
            if (isLate && Replacements.isWanted()) {
                Replacements.say("the kit was held up, so a real Kafka may have started; call Ottla.install() earlier");
            }
        } catch (OttlaException | LinkageError e) {
            Replacements.say(e.getMessage());
        }
    }

    @Override
    protected Set<String> provideZoneIds() {
        return Set.of();
    }

    @Override
    protected ZoneRules provideRules(String zone, boolean isForCaching) {
        return null;
    }

    @Override
    protected NavigableMap<String, ZoneRules> provideVersions(String zone) {
        return Collections.emptyNavigableMap();
    }
}
