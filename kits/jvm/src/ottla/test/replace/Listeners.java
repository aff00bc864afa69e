package ottla.test.replace;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Collectors;
import ottla.test.OttlaException;

/** Reads lists like {@code NAME://host:port,OTHER://host:port}. */
final class Listeners {
    private Listeners() { }

    static List<String> split(String list) {
        return Arrays.stream(list.split(",")).map(String::strip).filter(item -> !item.isEmpty())
            .collect(Collectors.toCollection(ArrayList::new));
    }

    static String nameOf(String listener) {
        return listener.replaceFirst("://.*", "");
    }

    static int portOf(String address) {
        try {
            return Integer.parseInt(address.substring(address.lastIndexOf(':') + 1));
        } catch (NumberFormatException e) {
            throw new OttlaException("the listener `" + address + "` does not end with a port", e);
        }
    }
}
