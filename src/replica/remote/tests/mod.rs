//! A broker's replicas on a simulated store.
