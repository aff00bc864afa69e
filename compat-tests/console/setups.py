"""The setups on which a test runs, and the tier that each run belongs to."""

from broker import LOGINS

SETUPS = {"one": [], "three": ["--brokers=3"], "one-login": LOGINS, "three-login": ["--brokers=3", *LOGINS]}
WITH_LOGINS, WITH_THREE = "one-login three-login", "three three-login"
RUNS = []


def test(*arguments, ci="", on="one three one-login three-login"):
    """The test gets a new broker with --test and `arguments`, and a tab of its admin. CI runs it on the setups in `ci`."""

    def register(function):
        for setup in on.split():
            name = f"{function.__module__.removeprefix('test_')}.{function.__name__}.{setup}"
            RUNS.append((name, "ci" if setup in ci.split() else "setups", function, ["--test", *SETUPS[setup], *arguments]))

    return register
