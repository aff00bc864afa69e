/**
 * Runs the embedded brokers and containers of other libraries on Ottla. Tests do not use this package directly.
 *
 * <p>The kit defines classes under the names of Spring's, Kafka's and Testcontainers' classes before those are loaded, because these
 * libraries cannot plug in another broker. Relying on the order of the class path could run tests on Kafka unnoticed, and an agent would
 * need a change of the build. A library release that adds a member needs a new kit.
 */
package ottla.test.replace;
