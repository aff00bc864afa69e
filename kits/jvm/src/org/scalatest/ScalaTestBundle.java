package org.scalatest;

import java.io.IOException;
import java.io.InputStream;
import java.util.Enumeration;
import java.util.PropertyResourceBundle;
import java.util.ResourceBundle;
import ottla.test.replace.Replacements;

/**
 * ScalaTest looks for no service, but each of its runners reads these messages before it runs a suite. Java takes a class of this
 * name in preference to ScalaTest's file, whatever the order of the class path, and also in the class loaders of sbt.
 */
public final class ScalaTestBundle extends ResourceBundle {
    private final PropertyResourceBundle messages;

    public ScalaTestBundle() throws IOException {
        try (InputStream file = ScalaTestBundle.class.getResourceAsStream("ScalaTestBundle.properties")) {
            messages = new PropertyResourceBundle(file);
        }
        Replacements.installLate();
    }

    @Override
    protected Object handleGetObject(String key) {
        return messages.handleGetObject(key);
    }

    @Override
    public Enumeration<String> getKeys() {
        return messages.getKeys();
    }
}
