# `redpanda start` reads this file. Testcontainers looks at it until it has been replaced.
