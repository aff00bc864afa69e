package org.testcontainers.kafka;

/** Only a class of a package can define another there, and in Testcontainers 1.19 this one has nothing but the class to be replaced. */
final class OttlaNeighbour {
    private OttlaNeighbour() { }
}
