"""suite.py PATTERN PART... : the parts are the keys of PARTS."""

import functools
import hashlib
import os
import re
import socket
import subprocess
import sys
import zipfile
from pathlib import Path

import verdicts
from processes import has_ended
from samples import CHECKOUT, HERE, PINS, QUICK_JVM, VERSION, Sample
from verdicts import Shared, Verdict, check_each, is_selected

WORK = Path(os.environ["WORK"]).resolve()
ANNOUNCEMENT = "runs on Ottla instead of Apache Kafka; -Dottla.enabled=false turns this off"
CONTAINER = "org.testcontainers.kafka.KafkaContainer"
# The tests that know nothing of Ottla and need no Docker. Kafka 4.4's own embedded cluster of three can hang at its start.
ORDINARY = {"boot3": ["ListenerTest", "TransactionTest", "WithoutContextTest"], "boot4": ["ListenerTest", "TransactionTest"]}


def report(name, problem):
    verdicts.report(name, Verdict.FAIL if problem else Verdict.PASS, str(problem)[:600])


@functools.cache
def build_kit():
    subprocess.run(["strip", "-o", WORK / "ottla", os.environ["OTTLA_BINARY"]], check=True)
    subprocess.run([CHECKOUT / "kits/jvm/build", f"--output={WORK / 'kit'}", WORK / "ottla"], check=True)


@functools.cache
def sample(name):
    return Sample(name, WORK)


def built_sample(name):
    """Only a test's report tells the class path, and a test also unpacks the binary."""
    project = sample(name)
    if not project.reports() or not (WORK / "cache/ottla").exists():
        build_kit()
        result = project.test("-Dtest=OrdersTest")
        assert project.reports(), result.stdout[-500:]
    return project


def selected_classes(label, project, summary):
    """The classes with a test that the pattern selects. The build and the `summary` need all of them."""
    classes = []
    for file in sorted(project.folder.glob("src/**/*Test.java")):
        names = [f"{file.stem}.{method}" for method in re.findall(r"(\w+)\([^()]*\)[\w ,]* \{", file.read_text())]
        if any(is_selected(f"{label}.{name}") for name in ("build", summary, file.stem, *names)):
            classes.append(file.stem)
    return classes


def run_tests(label, project, classes, *options):
    """Reports each test, and returns what was printed."""
    build_kit()
    choice = [f"--tests={name}" for name in classes] if project.name == "gradle" else [f"-Dtest={','.join(classes)}"]
    is_whole = len(classes) == len(list(project.folder.glob("src/**/*Test.java")))
    result = project.test(*options, *([] if is_whole else choice))
    (WORK / f"{label}.log").write_text(result.stdout)
    seen, printed = set(), result.stdout
    for suite in project.reports():
        printed += suite.findtext("system-err", "") if project.name == "gradle" else ""
        for case in suite.iter("testcase"):
            owner = case.get("classname").removeprefix("sample.")
            seen.add(owner)
            problems = [f"{part.tag}: {part.get('message') or part.text}" for part in case if part.tag in ("failure", "error", "skipped")]
            report(f"{label}.{owner}.{case.get('name').replace(' ', '')}", " ".join(problems))
    missing = sorted(set(classes) - seen)
    report(f"{label}.build", (result.returncode != 0 or missing) and f"not run: {missing}; {result.stdout[-500:]}")
    return printed


def run_sample(name):
    summary = "one_line_for_each_replaced_class"
    if classes := selected_classes(name, sample(name), summary):
        lines = re.findall(rf"Ottla: \S+ {ANNOUNCEMENT}", run_tests(name, sample(name), classes))
        if is_selected(f"{name}.{summary}"):
            report(f"{name}.{summary}", (not lines or len(set(lines)) != len(lines)) and f"lines: {lines}")


def run_quarkus(name):
    """Quarkus loads the kit anew for each test profile, so its lines can repeat."""
    summary = "lines_say_where_the_dev_service_runs"
    if classes := selected_classes(name, sample(name), summary):
        printed = run_tests(name, sample(name), classes)
        if is_selected(f"{name}.{summary}"):
            missing = [line for line in (ANNOUNCEMENT, "still runs in Docker") if f"Dev Service for Kafka {line}" not in printed]
            # Only with the shared network may Quarkus try to start its own.
            tries = printed.count("Docker isn't working")
            report(f"{name}.{summary}", (missing or tries != 1) and f"missing: {missing}; Quarkus tried {tries} times")


def run_ordinary(name, is_on_ottla):
    label = f"{name}-on-{'ottla' if is_on_ottla else 'kafka'}"
    if classes := [it for it in selected_classes(label, sample(name), "broker") if it in ORDINARY[name]]:
        printed = run_tests(label, sample(name), classes, f"-Dottla.enabled={is_on_ottla}")
        report(f"{label}.broker", (ANNOUNCEMENT in printed) != is_on_ottla and "the other broker has run")


def java(project, *arguments, path=None, **variables):
    command = ["java", *QUICK_JVM, "-cp", path or project.class_path(), *arguments]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.Popen(command, env=project.env | variables, cwd=project.folder, text=True, **pipes)


def output(*arguments, **options):
    with java(*arguments, **options) as jvm:
        try:
            return jvm.communicate(timeout=120)[0]
        finally:
            jvm.kill()


def expect(part, text):
    assert part in text, f"no `{part}` in: {text}"


def no_broker_outlives_kill_9(project):
    temporary = WORK / "temporary files"
    temporary.mkdir()
    with java(project, f"-Djava.io.tmpdir={temporary}", "sample.Program", "hold", KAFKA_NUM_PARTITIONS="x") as jvm:
        port = int(jvm.stdout.readline().rpartition(":")[2])
        broker = int(jvm.stdout.readline())
        assert not has_ended(broker), "the broker does not run"
        socket.create_connection(("localhost", port)).close()
        assert list(temporary.iterdir()), "the broker keeps its data elsewhere"
        jvm.kill()
    verdicts.wait_until(lambda: has_ended(broker), "the broker has ended")
    assert not list(temporary.iterdir()), "files are left"


def parallel_jvms_unpack_one_binary_and_mend_a_cut_one(project):
    cache = WORK / "fresh cache"
    for _ in range(2):
        for jvm in [java(project, "sample.Program", "hold", XDG_CACHE_HOME=str(cache)) for _ in range(2)]:
            expect("localhost:", jvm.communicate(timeout=120)[0])
        (binary,) = cache.glob("ottla/*/*")
        binary.unlink()
        binary.write_bytes(b"\x7fELF")
        binary.chmod(0o700)


def a_user_without_a_usable_cache_gets_a_private_folder_for_the_run(project):
    (unpacked,) = WORK.glob("cache/ottla/*")
    # A file in the folder's place fails the writing as a full disk does, and for root too.
    (WORK / "blocked/ottla").mkdir(parents=True)
    (WORK / "blocked/ottla" / unpacked.name).touch()
    for cache in ("", str(WORK / "blocked")):
        with java(project, "-Duser.home=?", f"-Djava.io.tmpdir={WORK}", "sample.Program", "hold", XDG_CACHE_HOME=cache) as jvm:
            expect("localhost:", jvm.stdout.readline())
            (binary,) = WORK.glob("ottla-*/ottla")
            assert binary.parent.stat().st_mode & 0o077 == 0
            jvm.communicate(timeout=120)
        assert not binary.parent.exists(), "the binary is left"


def without_binaries(project):
    return ":".join(entry for entry in project.class_path().split(":") if "ottla-binary" not in entry)


def ottla_bin_takes_the_place_of_the_jar(project):
    run = functools.partial(output, project, "sample.Program", "hold", path=without_binaries(project))
    expect("localhost:", run(OTTLA_BIN=str(WORK / "ottla")))
    expect("OTTLA_BIN is `missing`, which is not an executable file", run(OTTLA_BIN="missing"))
    expect("the class path has no jar ottla-binary-linux-", run())


def a_jvm_on_musl_does_not_take_the_binary_for_glibc(project):
    library = WORK / "ld-musl-stand-in.so.1"
    library.write_text("x")
    expect("no jar ottla-binary-linux-musl-", output(project, "sample.Program", "start-with-mapped", library))


def a_binary_without_its_checksum_is_not_run(project):
    with zipfile.ZipFile(WORK / "damaged.jar", "w") as jar:
        jar.writestr(f"META-INF/ottla/linux-{os.uname().machine}/ottla", "#!/bin/sh\n")
        jar.writestr(f"META-INF/ottla/linux-{os.uname().machine}/ottla.sha256", "0" * 64)
    expect("does not have its checksum", output(project, "sample.Program", "hold", path=f"{WORK}/damaged.jar:{without_binaries(project)}"))


def a_binary_that_cannot_start_replaces_nothing_and_a_line_says_so(project):
    program = b"#!/bin/sh\nexit 126\n"
    with zipfile.ZipFile(WORK / "refused.jar", "w") as jar:
        jar.writestr(f"META-INF/ottla/linux-{os.uname().machine}/ottla", program)
        jar.writestr(f"META-INF/ottla/linux-{os.uname().machine}/ottla.sha256", hashlib.sha256(program).hexdigest())
    text = output(project, "sample.Program", "install", path=f"{WORK}/refused.jar:{without_binaries(project)}")
    expect("java.lang.Object", text)
    expect("cannot start: it ended with 126", text)
    assert "there is no binary" not in text, text


def the_property_turns_the_replacements_off(project):
    expect("ottla.test.replace.SpringBroker", output(project, "sample.Program", "install"))
    expect("java.lang.Object", output(project, "-Dottla.enabled=false", "sample.Program", "install"))
    expect("must be true or false", output(project, "-Dottla.enabled=off", "sample.Program", "install"))


def a_class_that_was_loaded_before_is_named(project):
    text = output(project, "sample.Program", "install-late", "org.apache.kafka.common.test.KafkaClusterTestKit")
    expect("KafkaClusterTestKit: it has been loaded already", text)


def a_broker_of_spring_that_was_loaded_before_runs_on_ottla(project):
    text = output(project, "sample.Program", "install-late", "org.springframework.kafka.test.EmbeddedKafkaKraftBroker")
    expect("same address: true", text)


def a_broker_with_an_authorizer_is_restarted(project):
    expect("offset 0", output(project, "sample.Program", "restart-with-authorizer"))


def spring_or_one_call_triggers_the_kit_without_the_junit_platform(project):
    for trigger in ("spring", "call"):
        expect("1 run, failures: []", output(project, "sample.WithoutPlatform", trigger))


def a_container_or_a_rule_that_junit_4_has_loaded_runs_on_ottla(project):
    for test in ("container", "spring-container", "rule"):
        text = output(project, "sample.WithoutPlatform", test)
        expect("1 run, failures: []", text)
        assert [ANNOUNCEMENT in line for line in text.splitlines() if "Ottla:" in line] == [True], text


def a_line_names_whoever_starts_a_real_kafka(project):
    brokers, others = ["bitnami/kafka:3.7", "redpandadata/redpanda"], ["confluentinc/cp-kafka-connect:7.6.0", "provectuslabs/kafka-ui"]
    text = output(project, "sample.RealKafka", WORK / "real", *brokers, *others)
    expect("offset 0 in 1", text)
    starters = re.findall("Ottla: (.*) starts a real Kafka", text)
    assert starters == ["sample.RealKafka", *(f"a container of {image}" for image in brokers)], text


def after_first_zone(project, case, *loaded, options=(), **more):
    text = output(project, *options, "sample.TimeZones", case, *loaded, **more)
    expect("the program has ended", text)
    return text


def the_first_time_zone_initializes_no_class_of_a_library(project):
    """Another thread may be initializing that class, and waiting for the time zones."""
    spring = [f"org.springframework.kafka.test.EmbeddedKafka{kind}Broker" for kind in ("Kraft", "ZK")]
    text = after_first_zone(project, "plain", CONTAINER, *spring, "kafka.server.KafkaServer", options=["-Xlog:class+init"])
    initialized = re.findall(r"Initializing '([\w/$]+)", text)
    assert "ottla/test/replace/Agent" in initialized, "the kit has changed no class"
    libraries = [name for name in initialized if not re.match("(java|javax|jdk|sun|com/sun|ottla|sample)/", name)]
    assert not libraries, libraries


def a_log_manager_that_needs_a_time_zone_does_not_hang_the_jvm(project):
    text = after_first_zone(project, "logging", CONTAINER, options=["-Djava.util.logging.manager=sample.TimeZones$Manager"])
    expect("call Ottla.install()", text)


def a_jvm_without_a_library_for_kafka_does_not_unpack_the_binary(project):
    path = ":".join(["target/test-classes", *map(str, WORK.glob(f"kit/ottla/*/*/*-{VERSION}.jar"))])
    after_first_zone(project, "plain", path=path, XDG_CACHE_HOME=str(WORK / "unused cache"))
    assert not (WORK / "unused cache").exists(), "the binary is unpacked"


def mocks_that_were_made_before_the_kit_was_called_stay_mocks(project):
    text = after_first_zone(project, "mocks")
    assert "Ottla:" not in text, text


def a_line_says_that_another_agent_has_needed_the_first_time_zone(project):
    with zipfile.ZipFile(WORK / "agent.jar", "w") as jar:
        jar.writestr("META-INF/MANIFEST.MF", "Premain-Class: sample.TimeZones\n")
    expect("call Ottla.install()", after_first_zone(project, "plain", options=[f"-javaagent:{WORK}/agent.jar"]))


def scala_sample(name):
    project = built_sample(name)
    sources = project.folder.glob("src/test/scala/*.scala")
    said = output(project, "scala.tools.nsc.Main", "-usejavacp", "-nowarn", "-d", "target/test-classes", *sources)
    assert not said, said
    return project


def expect_on_ottla(tests, text):
    expect(f"Tests: succeeded {tests}, failed 0", text)
    expect(ANNOUNCEMENT, text)


def containers_under_scalatest_run_on_ottla(project):
    text = output(project, "org.scalatest.tools.Runner", "-oWF", "-s", "sample.Containers")
    expect_on_ottla(4, text)
    assert re.findall("Ottla: (.*) starts a real Kafka", text) == ["a container of apache/kafka:3.8.0"], text


def embedded_kafka_under_scalatest_runs_on_ottla(project):
    text = output(project, "org.scalatest.tools.Runner", "-oWF", "-s", "sample.Embedded")
    expect_on_ottla(3, text)
    assert text.count("Ottla:") == 1, text


def a_class_loader_like_that_of_sbt_changes_nothing(project):
    for suite, tests in (("Containers", 4), ("Embedded", 3)):
        expect_on_ottla(tests, output(project, "sample.OwnLoader", project.class_path(), f"sample.{suite}", path="target/test-classes"))


def a_container_under_munit_runs_on_ottla(project):
    expect("OK (1 test)", output(project, "org.junit.runner.JUnitCore", "sample.ContainerUnderMunit"))


def embedded_kafka_under_munit_runs_on_ottla_or_a_line_says_that_it_does_not(project):
    text = output(project, "org.junit.runner.JUnitCore", "sample.EmbeddedUnderMunit")
    # Without a logger, Kafka 3 is starting before anything needs a time zone.
    is_late = project.name == "scala-kafka3"
    expect("starts a real Kafka" if is_late else ANNOUNCEMENT, text)
    expect(f"on Ottla: {0 if is_late else 1}", text)


def without_an_agent_a_line_says_what_the_kit_cannot_change(project):
    text = output(project, "-XX:-EnableDynamicAgentLoading", "org.junit.runner.JUnitCore", "sample.ContainerUnderMunit")
    expect("Ottla: the kit cannot change org.testcontainers.containers.GenericContainer", text)
    expect("there is no Docker", text)


def run_scala(name, tests):
    run_sample(name)
    check_each(tests, Shared(scala_sample, name), prefix=f"{name}.")


def without_a_binary_nothing_is_replaced_and_a_line_says_so(project):
    text = output(project, "-Dos.arch=ppc64le", "sample.Program", "install")
    expect("java.lang.Object", text)
    expect("no working binary for Linux on ppc64le, so the tests run on Apache Kafka", text)


def testng_gets_a_secured_container_whose_misspelt_setting_is_named(project):
    # The kit's build has fetched these.
    jars = [max(Path(os.environ["OTTLA_CACHE"]).glob(f"jvm-libraries-*/{name}-*.jar")) for name in ("testng", "jcommander")]
    path = ":".join(map(str, [project.class_path(), WORK / "testng", *jars]))
    subprocess.run(["javac", "-proc:none", "-cp", path, "-d", WORK / "testng", HERE / "testng/SecuredContainer.java"], check=True)
    text = output(project, "org.testng.TestNG", "-usedefaultlisteners", "false", "-testclass", "SecuredContainer", path=path)
    expect("Passes: 1, Failures: 0", text)
    expect("did you mean auto.create.topics.enable", text)


PROGRAM_TESTS = [
    without_a_binary_nothing_is_replaced_and_a_line_says_so,
    testng_gets_a_secured_container_whose_misspelt_setting_is_named,
    no_broker_outlives_kill_9,
    parallel_jvms_unpack_one_binary_and_mend_a_cut_one,
    a_user_without_a_usable_cache_gets_a_private_folder_for_the_run,
    ottla_bin_takes_the_place_of_the_jar,
    a_binary_without_its_checksum_is_not_run,
    a_binary_that_cannot_start_replaces_nothing_and_a_line_says_so,
    the_property_turns_the_replacements_off,
    a_broker_with_an_authorizer_is_restarted,
    a_class_that_was_loaded_before_is_named,
    a_broker_of_spring_that_was_loaded_before_runs_on_ottla,
]
MORE_PROGRAM_TESTS = [
    a_container_or_a_rule_that_junit_4_has_loaded_runs_on_ottla,
    a_line_names_whoever_starts_a_real_kafka,
    a_jvm_on_musl_does_not_take_the_binary_for_glibc,
    the_first_time_zone_initializes_no_class_of_a_library,
    a_log_manager_that_needs_a_time_zone_does_not_hang_the_jvm,
    a_jvm_without_a_library_for_kafka_does_not_unpack_the_binary,
    mocks_that_were_made_before_the_kit_was_called_stay_mocks,
    a_line_says_that_another_agent_has_needed_the_first_time_zone,
]
EMBEDDED_KAFKA_TESTS = [
    embedded_kafka_under_scalatest_runs_on_ottla,
    embedded_kafka_under_munit_runs_on_ottla_or_a_line_says_that_it_does_not,
    a_class_loader_like_that_of_sbt_changes_nothing,
]
SCALA_CONTAINER_TESTS = [
    containers_under_scalatest_run_on_ottla,
    a_container_under_munit_runs_on_ottla,
    without_an_agent_a_line_says_what_the_kit_cannot_change,
]


def the_manuals_examples_stand_in_the_samples():
    def squeezed(text):
        return "".join(text.split())

    sources = [squeezed(file.read_text()) for file in HERE.rglob("*.java")]
    page = (CHECKOUT / "docs/reference/jvm-kit.md").read_text()
    examples = re.findall(r"(?s)```java\n(.*?)```", page)
    assert examples
    for example in examples:
        assert any(squeezed(example) in source for source in sources), example
    pom = (CHECKOUT / "examples/spring/pom.xml").read_text()
    for text in pom, *((CHECKOUT / name).read_text() for name in ("examples/flink/pom.xml", "docs/reference/kits.md")):
        assert set(re.findall(r"ottla-test(?::|</artifactId><version>)([\w.-]+)", text)) == {VERSION}
    assert f"<version>{PINS['SPRING_BOOT_4']}</version>" in pom, "examples/spring must use the pinned Spring Boot"


PARTS = {
    **{name: functools.partial(run_sample, name) for name in ("boot2", "boot3.2", "boot3", "boot4", "kafka", "gradle", "image")},
    **{name: functools.partial(run_quarkus, name) for name in ("quarkus", "quarkus3.15")},
    "programs": lambda: check_each(PROGRAM_TESTS, Shared(built_sample, "boot4")),
    "junit4": lambda: check_each([spring_or_one_call_triggers_the_kit_without_the_junit_platform], Shared(built_sample, "boot3")),
    "more-programs": lambda: check_each(MORE_PROGRAM_TESTS, Shared(built_sample, "boot3")),
    "scala": lambda: run_scala("scala", EMBEDDED_KAFKA_TESTS + SCALA_CONTAINER_TESTS),
    "scala-kafka3": lambda: run_scala("scala-kafka3", EMBEDDED_KAFKA_TESTS),
    "ordinary": lambda: run_ordinary("boot4", True),
    "ordinary-on-kafka": lambda: run_ordinary("boot4", False),
    "boot3-on-kafka": lambda: run_ordinary("boot3", False),
    "manual": lambda: check_each([the_manuals_examples_stand_in_the_samples]),
}

if __name__ == "__main__":
    for part in sys.argv[2:]:
        PARTS[part]()
    verdicts.finish()
