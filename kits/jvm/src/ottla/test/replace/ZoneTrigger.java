package ottla.test.replace;

import java.time.zone.ZoneRules;
import java.time.zone.ZoneRulesProvider;
import java.util.Collections;
import java.util.NavigableMap;
import java.util.Set;
import ottla.test.OttlaException;

/**
 * JUnit 4, MUnit, specs2 and Kafka itself look for no service. The JDK constructs this one when it first needs a time zone: as a
 * rule for the log, and at the latest while Kafka starts. It adds no zone.
 */
public final class ZoneTrigger extends ZoneRulesProvider {
    public ZoneTrigger() {
        // Another agent runs before Surefire has set ottla.enabled.
        if (StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getMethodName().equals("premain")))) {
            return;
        }
        try {
            Replacements.installAnywhere();
        } catch (OttlaException | LinkageError e) {
            // A failure here would take the time zones from the whole JVM.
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
