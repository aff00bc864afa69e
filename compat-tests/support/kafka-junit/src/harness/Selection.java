package harness;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * A class of a file `classes` and the lines below it: `- METHOD WHY` leaves out a test, `- PARAMETER=VALUE WHY` skips the
 * invocations with that argument, and where there are lines `+ METHOD`, only those tests run.
 */
record Selection(String className, Set<String> chosen, Map<String, String> leftOut) {
    static List<Selection> read(Path file) throws IOException {
        List<Selection> all = new ArrayList<>();
        for (String line : Files.readAllLines(file)) {
            String[] words = line.trim().split("\\s+", 3);
            switch (words[0]) {
                case "", "#" -> { }
                case "+" -> all.get(all.size() - 1).chosen.add(words[1]);
                case "-" -> all.get(all.size() - 1).leftOut.put(words[1], words[2]);
                default -> {
                    String prefix = words[0].startsWith("kafka.") ? "" : "org.apache.kafka.";
                    all.add(new Selection(prefix + words[0], new HashSet<>(), new HashMap<>()));
                }
            }
        }
        return all;
    }

    boolean includes(String method) {
        return !leftOut.containsKey(method) && (chosen.isEmpty() || chosen.contains(method));
    }
}
