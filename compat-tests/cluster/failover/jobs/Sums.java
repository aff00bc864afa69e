import java.io.File;

/** What both jobs compute. A record's value is `KEY NUMBER`, and each input yields one output with the key's sum so far. */
final class Sums {
    private Sums() { }

    static String key(String value) {
        return value.split(" ")[0];
    }

    /** Throws once whenever the test has put a file `fail` into the working directory. */
    static String add(String sum, String value) {
        if (new File("fail").delete()) throw new IllegalStateException("on purpose");
        return key(value) + " " + (number(sum) + number(value));
    }

    private static long number(String value) {
        return Long.parseLong(value.split(" ")[1]);
    }
}
