package ottla.test.replace;

import ottla.test.Ottla;

/** An object of another library that runs on Ottla. */
public interface Replacement {
    /** Throws unless the broker has been started. */
    Ottla ottla();
}
