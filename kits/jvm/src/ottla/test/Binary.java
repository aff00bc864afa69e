package ottla.test;

import static java.nio.charset.StandardCharsets.US_ASCII;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.ProcessBuilder.Redirect;
import java.math.BigInteger;
import java.net.URL;
import java.nio.file.Files;
import java.nio.file.InvalidPathException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.DigestInputStream;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.TimeUnit;
import ottla.test.replace.Replacements;

/** Finds the broker's program: the one that OTTLA_BIN names, or else the one in this platform's jar. */
final class Binary {
    private static final int PROBE_SECONDS = 60;

    private static Path unpacked;
    private static Boolean canStart;

    private Binary() { }

    static synchronized Path path() {
        String given = System.getenv("OTTLA_BIN");
        if (given != null && !given.isEmpty()) {
            if (!Files.isRegularFile(Path.of(given)) || !Files.isExecutable(Path.of(given))) {
                throw new OttlaException("OTTLA_BIN is `" + given + "`, which is not an executable file");
            }
            return Path.of(given).toAbsolutePath();
        }
        if (unpacked == null || !Files.exists(unpacked)) {
            try {
                unpacked = unpack();
            } catch (IOException | NoSuchAlgorithmException e) {
                throw new OttlaException("Ottla's binary could not be unpacked: " + e
                    + "; name another folder in XDG_CACHE_HOME, or a binary in OTTLA_BIN", e);
            }
        }
        return unpacked;
    }

    /** Whether there is one to try. A wrong OTTLA_BIN counts, so that it fails the tests. */
    static synchronized boolean exists() {
        if (!System.getenv().getOrDefault("OTTLA_BIN", "").isEmpty()) {
            return true;
        }
        if (canStart == null) {
            canStart = Binary.class.getResource(resourceName()) != null && tryToStart();
        }
        return canStart;
    }

    /** A virus scanner, a policy or an old system may refuse the program. The tests then run on what they used before. */
    private static boolean tryToStart() {
        String problem;
        try {
            Process probe = Child.command(List.of("--version")).redirectErrorStream(true).redirectOutput(Redirect.DISCARD).start();
            probe.getOutputStream().close();
            boolean hasEnded = probe.waitFor(PROBE_SECONDS, TimeUnit.SECONDS);
            if (hasEnded && probe.exitValue() == 0) {
                return true;
            }
            problem = hasEnded ? "it ended with " + probe.exitValue() : "it did not answer within " + PROBE_SECONDS + " s";
            probe.destroyForcibly();
        } catch (IOException | OttlaException e) {
            problem = e.getMessage();
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            return true;
        }
        Replacements.say("the binary for " + platform() + " cannot start: " + problem);
        return false;
    }

    private static boolean isWindows() {
        return System.getProperty("os.name").startsWith("Windows");
    }

    private static String resourceName() {
        return "/META-INF/ottla/" + platform() + "/ottla";
    }

    private static String platform() {
        String system = isWindows() ? "windows" : System.getProperty("os.name").toLowerCase(Locale.ROOT).replace("mac os x", "macos");
        String machine = System.getProperty("os.arch").replace("amd64", "x86_64");
        return system + (runsOnMusl() ? "-musl-" : "-") + machine;
    }

    /** A system with glibc may have musl besides, so what counts is the library that this JVM has loaded. */
    private static boolean runsOnMusl() {
        try (InputStream mapped = new FileInputStream("/proc/self/maps")) {
            return new String(mapped.readAllBytes(), US_ASCII).contains("/ld-musl-");
        } catch (IOException notLinux) {
            return false;
        }
    }

    private static Path unpack() throws IOException, NoSuchAlgorithmException {
        String name = resourceName();
        URL packed = Binary.class.getResource(name);
        if (packed == null) {
            throw new OttlaException("the class path has no jar ottla-binary-" + platform() + "; name a binary in OTTLA_BIN");
        }
        String checksum;
        try (InputStream input = Binary.class.getResourceAsStream(name + ".sha256")) {
            checksum = new String(input.readAllBytes(), US_ASCII);
        }
        String program = isWindows() ? "ottla.exe" : "ottla";
        try {
            return unpackTo(cache().resolve(checksum).resolve(program), packed, checksum);
        } catch (IOException | InvalidPathException unusable) {
            Path target = Files.createTempDirectory("ottla-").resolve(program);
            target.getParent().toFile().deleteOnExit();
            target.toFile().deleteOnExit();
            return unpackTo(target, packed, checksum);
        }
    }

    private static Path unpackTo(Path target, URL packed, String checksum) throws IOException, NoSuchAlgorithmException {
        if (Files.isExecutable(target) && Files.size(target) == packed.openConnection().getContentLengthLong()) {
            return target;
        }
        // Other JVMs may do the same at this moment. The rename lets each of them see only a whole file.
        Path part = Files.createTempFile(Files.createDirectories(target.getParent()), "ottla", ".part");
        MessageDigest digest = MessageDigest.getInstance("SHA-256");
        try (InputStream input = new DigestInputStream(packed.openStream(), digest)) {
            Files.copy(input, part, StandardCopyOption.REPLACE_EXISTING);
            if (!new BigInteger(1, digest.digest()).equals(new BigInteger(checksum, 16))) {
                throw new OttlaException(packed + " does not have its checksum; fetch the jar again");
            }
            if (!isWindows()) {
                Files.setPosixFilePermissions(part, PosixFilePermissions.fromString("rwx------"));
            }
            if (!Files.isExecutable(part)) {
                throw new IOException("no program may run in " + target.getParent());
            }
            return Files.move(part, target, StandardCopyOption.ATOMIC_MOVE);
        } finally {
            Files.deleteIfExists(part);
        }
    }

    /** Never a folder with a known name that other users can write to, since they could plant a program there. */
    private static Path cache() throws IOException {
        Path chosen = Path.of(System.getenv().getOrDefault("XDG_CACHE_HOME", ""));
        String usual = platform().startsWith("macos") ? "Library/Caches" : isWindows() ? "AppData/Local" : ".cache";
        Path cache = chosen.isAbsolute() ? chosen : Path.of(System.getProperty("user.home"), usual);
        // In a container the user often has no home, and Java then calls it "?".
        if (!cache.isAbsolute()) {
            throw new IOException("the user has no home");
        }
        return cache.resolve("ottla");
    }
}
