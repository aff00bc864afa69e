"""The steps that CI runs."""

import tempfile
from pathlib import Path

import lifetime
from projects import GO_RESULT, PYTEST, PYTEST_RESULT, REPOSITORY, TAP_RESULT, TSC, Samples, examples, is_wanted, names_in, title
from verdicts import Shared, Verdict, check, finish, is_selected, run

PACKING = "the kits are packed"
HOLDERS = {"python": ["venv/bin/python", "holder.py"], "node": ["node", "holder.cjs"], "go": ["./hold"]}


def the_python_sample_passes(project):
    project.test("python", PYTEST_RESULT, *PYTEST, "--strict-markers", "-Werror")


def the_node_sample_passes(project):
    project.run(*TSC, "kit.test.mts")
    project.test("node", TAP_RESULT, "node", "--test", "--test-reporter=tap", "kit.test.mjs", "page.test.mjs")


def the_go_sample_passes(project):
    project.test("go", GO_RESULT, "go", "test", "-v", "-vet=off", ".")


def go_with_holder(samples):
    project = samples.go()
    project.run("go", "build", "-o", "hold", "./holder")
    return project


def each_kit_starts_and_ends_its_process(results):
    assert set(results) == {Verdict.PASS}, "see the tests before this one"


def lifetime_tests(language):
    tests = {f"{language}: {title(test)}": test for test in lifetime.TESTS}
    return {name: test for name, test in tests.items() if is_wanted(each_kit_starts_and_ends_its_process, [name])}


def the_other_examples_stand_in_tests():
    """The page's Java and Rust are run where they stand, and README's Python as a part of the page."""
    def lines(text):
        return "\n".join(line.strip() for line in text.splitlines() if line.strip())

    for language, pattern in (("java", "compat-tests/kits/jvm*/**/*.java"), ("rust", "src/tests/**/*.rs")):
        sources = [lines(file.read_text()) for file in REPOSITORY.glob(pattern)]
        for example in examples(language):
            assert any(lines(example) in source for source in sources), f"no test has this example:\n{example}"


SAMPLES = {
    "python": (the_python_sample_passes, names_in("python", "python/test_kit.py", "python")),
    "node": (the_node_sample_passes, names_in("node", "node/kit.test.mts", "js")),
    "go": (the_go_sample_passes, names_in("go", "go/kit_test.go", "go")),
}

with tempfile.TemporaryDirectory(prefix="ottla-kits-") as work:
    languages = [it for it in SAMPLES if is_selected(PACKING) or is_wanted(*SAMPLES[it]) or lifetime_tests(it)]
    samples = Samples(Path(work), [f"--only={language}" for language in languages])
    projects = {"python": Shared(samples.python), "node": Shared(samples.node), "go": Shared(go_with_holder, samples)}
    check(PACKING, samples.packing.get)
    results = []
    for language, (step, names) in SAMPLES.items():
        if is_wanted(step, names):
            run(title(step), step, projects[language])
        for name, test in lifetime_tests(language).items():
            results.append(run(name, lifetime.check, test, projects[language], samples.binary, HOLDERS[language]))
    check(title(each_kit_starts_and_ends_its_process), each_kit_starts_and_ends_its_process, results)
check(title(the_other_examples_stand_in_tests), the_other_examples_stand_in_tests)
finish()
