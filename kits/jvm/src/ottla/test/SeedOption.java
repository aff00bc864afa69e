package ottla.test;

/** How {@link Ottla#seed(Iterable, SeedOption...)} writes its records. */
public enum SeedOption {
    /** Keys and values are JSON, which the latest schemas of their topics encode. */
    ENCODE,
    /** An offset without a record follows each one. */
    GAPS
}
