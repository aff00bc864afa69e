"""The steps that CI runs."""

import re

import lifetime
from projects import REPOSITORY, examples, main, release

PYTEST_PASSED = r"^PASSED \S+::(\S+)"


def the_kits_are_packed(samples):
    release(samples.binary, samples.dist, "--only=python", "--only=node", "--only=go")


def the_python_sample_passes(samples):
    samples.python().test("python", PYTEST_PASSED, "venv/bin/python", "-m", "pytest", "-rA", "--strict-markers", "-Werror")


def the_node_sample_passes(samples):
    project, tsc = samples.node(), samples.room / "node/node_modules/.bin/tsc"
    project.run(tsc, "--strict", "--skipLibCheck", "--target", "es2022", "--module", "node16", "--types", "node", "kit.test.mts")
    project.test("node", r"^ok \d+ - (.+)", "node", "--test", "--test-reporter=tap", "kit.test.mjs", "page.test.mjs")


def the_go_sample_passes(samples):
    samples.go().test("go", r"^--- PASS: (\S+)", "go", "test", "-v", "-vet=off", ".")


def each_kit_starts_and_ends_its_process(samples):
    lifetime.check("python", samples.python(), samples.binary, "venv/bin/python", "holder.py")
    lifetime.check("node", samples.node(), samples.binary, "node", "holder.cjs")
    project = samples.go()
    project.run("go", "build", "-o", "hold", "./holder")
    lifetime.check("go", project, samples.binary, "./hold")


def the_other_examples_stand_in_tests(_):
    """The page's Java and Rust are run where they stand, and README's Python as a part of the page."""
    def lines(text):
        return "\n".join(line.strip() for line in text.splitlines() if line.strip())

    for language, pattern in (("java", "compat-tests/kits/jvm*/**/*.java"), ("rust", "src/tests/**/*.rs")):
        sources = [lines(file.read_text()) for file in REPOSITORY.glob(pattern)]
        for example in examples(language):
            assert any(lines(example) in source for source in sources), f"no test has this example:\n{example}"
    for example in re.findall(r"^```python\n(.*?)^```$", (REPOSITORY / "README.md").read_text(), re.MULTILINE | re.DOTALL):
        assert example in examples("python"), f"README's example is not one of docs/testing.md:\n{example}"


if __name__ == "__main__":
    main([
        the_kits_are_packed,
        the_python_sample_passes,
        the_node_sample_passes,
        the_go_sample_passes,
        each_kit_starts_and_ends_its_process,
        the_other_examples_stand_in_tests,
    ])
