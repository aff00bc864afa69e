import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Random;

/**
 * Writes a random Avro schema, now and then an invalid one. Two schemas with the same plan make the same choices, except
 * where their noise overrules one. Each part has a plan of its own, so that a change stays where it is.
 */
final class RandomSchema {
    private static final String[] PRIMITIVES = {"null", "boolean", "int", "long", "float", "double", "bytes", "string"};
    // Java prints these alike before and after release 19.
    private static final String[] NUMBERS = {
        "0", "-0", "7", "-0.0", "1.10", "1e2", "1E7", "9999999.5", "0.001", "0.00099", "3000000000", "0.123456789012", "5e-324",
    };
    private static final String[] STRINGS = {
        "''", "'A'", "'é\\u00e9\\/'", "'\\u001f\\n\\b\\u007f'", "'\\ud83d\\ude00'", "'\\'1\\\\'", "'// /* 2'",
    };

    private final Random plan;
    private final Random noise;
    private final List<String> names;
    /** A valid default for the type that was written last, or null if none is known. */
    private String example;

    private RandomSchema(long plan, Random noise, List<String> names) {
        this.plan = new Random(plan);
        this.noise = noise;
        this.names = names;
    }

    static String text(long plan, Random noise) {
        return new RandomSchema(plan, noise, new ArrayList<>()).type(0, "", false).replace('\'', '"');
    }

    private RandomSchema part() {
        return new RandomSchema(plan.nextLong(), noise, names);
    }

    private int below(int bound) {
        int planned = plan.nextInt(bound);
        return noise.nextInt(30) == 0 ? noise.nextInt(bound) : planned;
    }

    private String pick(String... choices) {
        return choices[below(choices.length)];
    }

    private String oneIn(int odds, String text) {
        return below(odds) == 0 ? text : "";
    }

    private String type(int depth, String space, boolean isBranch) {
        int kind = depth == 0 && below(4) > 0 ? 11 : below(depth > 3 ? 6 : 12);
        return switch (kind) {
            case 3 -> names.isEmpty() ? primitive() : reference();
            case 4 -> named("enum", depth, space);
            case 5 -> named("fixed", depth, space);
            case 6, 7 -> collection(kind == 6, depth, space);
            case 8, 9 -> isBranch && below(50) > 0 ? primitive() : union(depth, space);
            case 10, 11 -> named(pick("record", "record", "record", "error"), depth, space);
            default -> primitive();
        };
    }

    private String primitive() {
        String name = pick(PRIMITIVES);
        example = switch (name) {
            case "null" -> "null";
            case "boolean" -> "true";
            case "int", "long" -> pick("1", "-0", "-2147483648");
            case "float", "double" -> below(10) == 0 ? pick("'NaN'", "'-Infinity'", "'1.50'") : pick(NUMBERS);
            default -> pick(STRINGS);
        };
        return below(3) > 0 ? "'" + name + "'" : object("'type':'" + name + "'", logicalType());
    }

    private String logicalType() {
        return pick("", "'logicalType':" + pick("'date'", "'uuid'", "'timestamp-millis'", "'duration'"),
            "'scale':" + below(3) + ",'logicalType':'decimal','precision':" + below(6));
    }

    private String reference() {
        String name = names.get(below(names.size()));
        return "'" + (below(6) == 0 ? name.substring(name.lastIndexOf('.') + 1) : name) + "'";
    }

    private String collection(boolean isArray, int depth, String space) {
        RandomSchema item = part();
        String type = item.type(depth + 1, space, false);
        if (item.example != null) {
            example = isArray ? "[" + item.example + "]" : "{'z':" + item.example + ",'a':" + item.example + "}";
        }
        return isArray ? object("'type':'array'", "'items':" + type) : object("'type':'map'", "'values':" + type);
    }

    private String union(int depth, String space) {
        List<String> branches = new ArrayList<>();
        boolean areAllKnown = true;
        for (int left = below(4); left > 0; left--) {
            RandomSchema branch = part();
            branches.add(branch.type(depth + 1, space, true));
            areAllKnown &= branch.example != null;
            example = areAllKnown ? branch.example : null;
        }
        if (below(20) == 0) {
            String name = "Later" + below(100);
            branches.add(0, "{'type':'array','items':'" + name + "'}");
            branches.add("{'type':'fixed','size':1,'name':'" + name + "'}");
        }
        return branches.toString();
    }

    private String named(String keyword, int depth, String outerSpace) {
        String stem = "T" + plan.nextInt(100_000);
        String name = stem + pick("", "x") + oneIn(500, "-");
        String space = pick(outerSpace, outerSpace, outerSpace, outerSpace, "a", "a.b", "");
        String namespace = "'namespace':'" + space + "'";
        String naming = pick("'name':'" + space + "." + name + "'", namespace + ",'name':'" + name + "'",
            "'name':'" + name + "'" + (space.equals(outerSpace) ? "" : "," + namespace));
        names.add(space.isEmpty() ? name : space + "." + name);
        String aliases = oneIn(3, "'aliases':['" + stem + "x','" + pick("", "a.", ".") + stem + "']");
        example = "'A'";
        String content = switch (keyword) {
            case "enum" -> "'symbols':[" + oneIn(2, "'C',") + "'A'" + oneIn(2, ",'B'") + "]" + oneIn(3, ",'default':'A'");
            case "fixed" -> "'size':" + pick("0", "2", "12", "16");
            default -> "'fields':" + fields(depth, space);
        };
        return object("'type':'" + keyword + "'", naming, content, aliases, oneIn(3, logicalType()));
    }

    private String fields(int depth, String space) {
        List<String> fields = new ArrayList<>();
        List<String> examples = new ArrayList<>();
        for (int index = 0; index < 4; index++) {
            RandomSchema field = part();
            String name = pick("f", "g") + index;
            if (below(depth + 3) < 2) {
                fields.add(field.field(name, depth, space));
                examples.add(field.example == null ? null : "'" + name + "':" + field.example);
            }
        }
        example = examples.contains(null) ? null : "{" + String.join(",", examples) + "}";
        return fields.toString();
    }

    private String field(String name, int depth, String space) {
        RandomSchema content = part();
        String type = content.type(depth + 1, space, false);
        example = content.example;
        String formerName = (name.startsWith("f") ? "g" : "f") + name.substring(1);
        return object("'name':'" + name + "'", "'type':" + type,
            oneIn(3, "'aliases':['z','" + formerName + "'" + oneIn(30, ",'f0'") + "]"),
            oneIn(5, "'order':" + pick("'ascending'", "'Descending'", "'ignore'")),
            example == null ? "" : oneIn(2, "'default':" + (below(50) == 0 ? value() : example)));
    }

    private String value() {
        return pick(pick(NUMBERS), pick(STRINGS), "null", "false", "[1, {'b':2.0,'a':1,'b':3}]", "{}");
    }

    /** Adds docs, properties and comments to the members, and shuffles them. */
    private String object(String... given) {
        List<String> members = new ArrayList<>(List.of(given));
        members.add(oneIn(5, "'doc':" + pick(STRINGS)));
        members.add(oneIn(4, pick("'x':", "'connect.name':", "'avro.java.string':", "'q':") + value()));
        members.removeIf(String::isEmpty);
        Collections.shuffle(members, noise);
        return "{" + oneIn(20, pick("/* ' 1 { */", "// 2 ]\n")) + String.join(", ", members) + "}";
    }
}
