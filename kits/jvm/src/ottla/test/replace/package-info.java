/** Runs the embedded brokers and containers of other libraries on Ottla (D35). Tests do not use this package themselves. */
package ottla.test.replace;
