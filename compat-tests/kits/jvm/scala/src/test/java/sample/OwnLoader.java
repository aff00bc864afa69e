package sample;

import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Path;

/** Like sbt without a fork, this keeps the tests' class path, the first argument, from the system's loader. */
public final class OwnLoader {
    private OwnLoader() { }

    public static void main(String[] arguments) throws Exception {
        String[] entries = arguments[0].split(":");
        URL[] urls = new URL[entries.length];
        for (int index = 0; index < urls.length; index++) {
            urls[index] = Path.of(entries[index]).toUri().toURL();
        }
        ClassLoader loader = new URLClassLoader(urls, ClassLoader.getPlatformClassLoader());
        Thread.currentThread().setContextClassLoader(loader);
        loader.loadClass("sample.Framework").getMethod("main", String[].class).invoke(null, (Object) new String[] {arguments[1]});
    }
}
