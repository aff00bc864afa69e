"""The suite `disks`. Each test has a cluster of its own from `rig`, and `injection` makes its calls hang or fail."""

import giving_way
import isolation
import keeping
from runner import main

main(giving_way.TESTS | isolation.TESTS | keeping.TESTS, {}, after_failure=lambda: None)
