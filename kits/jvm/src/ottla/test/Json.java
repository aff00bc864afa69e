package ottla.test;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/** As much JSON as the broker's routes need. A library could clash with the version that the tests use. */
final class Json {
    private final String text;
    private int at;

    private Json(String text) {
        this.text = text;
    }

    /** A copy of the object with one more field. */
    static Map<String, Object> with(Map<String, Object> object, String name, Object value) {
        Map<String, Object> copy = new LinkedHashMap<>(object);
        copy.put(name, value);
        return copy;
    }

    static String write(Object value) {
        if (value instanceof Map) {
            return ((Map<?, ?>) value).entrySet().stream().map(field -> write(field.getKey()) + ":" + write(field.getValue()))
                .collect(Collectors.joining(",", "{", "}"));
        }
        if (value instanceof List) {
            return ((List<?>) value).stream().map(Json::write).collect(Collectors.joining(",", "[", "]"));
        }
        if (value instanceof String) {
            StringBuilder quoted = new StringBuilder("\"");
            for (char letter : ((String) value).toCharArray()) {
                if (letter == '"' || letter == '\\') {
                    quoted.append('\\').append(letter);
                } else if (letter < ' ') {
                    quoted.append("\\u").append(Integer.toHexString(0x10000 + letter), 1, 5);
                } else {
                    quoted.append(letter);
                }
            }
            return quoted.append('"').toString();
        }
        return String.valueOf(value);
    }

    /** Reads what the broker wrote. Whole numbers become {@code Long}. */
    static Object read(String text) {
        try {
            return new Json(text).value();
        } catch (IndexOutOfBoundsException | NumberFormatException e) {
            throw new OttlaException("Ottla's answer is not JSON: " + text, e);
        }
    }

    @SuppressWarnings("unchecked")
    static Map<String, Object> object(Object value) {
        return (Map<String, Object>) value;
    }

    static List<Map<String, Object>> objects(Object list) {
        return ((List<?>) list).stream().map(Json::object).collect(Collectors.toList());
    }

    private Object value() {
        if (skip('{')) {
            Map<Object, Object> fields = new LinkedHashMap<>();
            while (!skip('}')) {
                fields.put(value(), value());
            }
            return fields;
        }
        if (skip('[')) {
            List<Object> items = new ArrayList<>();
            while (!skip(']')) {
                items.add(value());
            }
            return items;
        }
        return skip('"') ? string() : literal();
    }

    /** Passes over separators, and then over this character if it is the next. */
    private boolean skip(char wanted) {
        while (" \t\r\n,:".indexOf(text.charAt(at)) >= 0) {
            at++;
        }
        boolean found = text.charAt(at) == wanted;
        at += found ? 1 : 0;
        return found;
    }

    private String string() {
        StringBuilder result = new StringBuilder();
        for (char letter = text.charAt(at++); letter != '"'; letter = text.charAt(at++)) {
            if (letter != '\\') {
                result.append(letter);
            } else if (text.charAt(at) == 'u') {
                result.append((char) Integer.parseInt(text, at + 1, at + 5, 16));
                at += 5;
            } else {
                result.append("\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(text.charAt(at++))));
            }
        }
        return result.toString();
    }

    private Object literal() {
        int start = at;
        while (" \t\r\n,]}".indexOf(text.charAt(at)) < 0) {
            at++;
        }
        String word = text.substring(start, at);
        if (word.equals("true") || word.equals("false")) {
            return Boolean.valueOf(word);
        }
        if (word.equals("null")) {
            return null;
        }
        return word.matches("-?\\d+") ? (Object) Long.valueOf(word) : Double.valueOf(word);
    }
}
