"""The sample projects: copies them out of the checkout, and runs Maven and Gradle on them.

`samples.py NAME...` fetches what these samples need into the cache.
"""

import functools
import hashlib
import os
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as ElementTree
from pathlib import Path

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parents[2]
CACHE = Path(os.environ.get("OTTLA_CACHE") or Path.home() / ".cache/ottla-compat").resolve()
PINS = dict(re.findall(r"(?m)^(\w+)=(\S+)$", (CHECKOUT / "compat-tests/versions").read_text()))
VERSION = re.findall(r'(?m)^version = "(.+)"', (CHECKOUT / "Cargo.toml").read_text())[0]
DOWNLOADS = CACHE / "jvm-maven"
GRADLE = CACHE / f"jvm-gradle-{PINS['GRADLE']}"
QUICK_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
# Releases whose classes have another shape than today's. They are not to be updated.
OLDER = {
    "boot2": {"BOOT": "2.7.18", "TESTCONTAINERS": "1.17.6"},
    "boot3.2": {"BOOT": "3.2.12", "TESTCONTAINERS": "1.19.8"},
    "scala-kafka3": {"EMBEDDED_KAFKA": "3.9.0"},
    "quarkus3.15": {"QUARKUS": "3.15.1", "KAFKA_MODULE": "kafka"},
}
OLDER_PARTS = ["older", "shared/src/test/resources"]
OLDER_PARTS += [f"shared/src/test/java/sample/{name}.java" for name in ("Clients", "NoDocker", "PublicMembersTest", "Shop")]
QUARKUS_PARTS = ["quarkus", "shared/src/test/resources/META-INF"]
QUARKUS_PARTS += [f"shared/src/test/java/sample/{name}.java" for name in ("Clients", "NoDocker")]
SCALA_PARTS = ["scala", *QUARKUS_PARTS[1:]]
# What each sample is put together from. Each part loses the first name of its path.
PARTS = {
    "boot2": [*OLDER_PARTS, "boot2"],
    "boot3.2": [*OLDER_PARTS, "boot3.2"],
    "boot3": ["boot3", "shared"],
    "boot4": ["boot4", "shared"],
    "gradle": ["gradle", "boot4/src", "shared"],
    "image": ["image", "boot4/pom.xml", "shared/src/test/java/sample/Clients.java"],
    "kafka": ["kafka", "shared/src/test/java/sample/PublicMembersTest.java"],
    "quarkus": QUARKUS_PARTS,
    "quarkus3.15": QUARKUS_PARTS,
    "scala": SCALA_PARTS,
    "scala-kafka3": SCALA_PARTS,
}


class Sample:
    """A copy of a sample in `work`, which takes the kit from the Maven repository `work/kit`."""

    def __init__(self, name, work):
        self.name, self.work, self.folder = name, work, work / name
        for part in PARTS[name]:
            copy = functools.partial(shutil.copytree, dirs_exist_ok=True) if (HERE / part).is_dir() else shutil.copy
            copy(HERE / part, self.folder / part.partition("/")[2])
        self.build_file = self.folder / ("build.gradle" if name == "gradle" else "pom.xml")
        values = {**PINS, "KAFKA_MODULE": "testcontainers-kafka", "VERSION": VERSION, "REPOSITORY": (work / "kit").as_uri()}
        values |= OLDER.get(name, {})
        self.build_file.write_text(re.sub(r"@(\w+)@", lambda found: values[found[1]], self.build_file.read_text()))
        self.env = {name: value for name, value in os.environ.items() if name != "OTTLA_BIN"}
        # Without a locale, as in many images for builds, Java passes only ASCII on to a child.
        self.env |= {"LC_ALL": "C", "MAVEN_OPTS": " ".join(QUICK_JVM), "XDG_CACHE_HOME": str(work / "cache")}
        self.is_quarkus = name.startswith("quarkus")
        if self.is_quarkus:
            self.env["PATH"] = f"{HERE / 'no-docker'}:{self.env['PATH']}"
            self.env.pop("DOCKER_HOST", None)

    def run(self, *command):
        return subprocess.run(command, cwd=self.folder, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def gradle(self, *options):
        self.env["JAVA_TOOL_OPTIONS"] = " ".join(QUICK_JVM)
        return self.run(GRADLE / "bin/gradle", "--no-daemon", f"--gradle-user-home={GRADLE}/home", "test", *options)

    def maven(self, repository, *options):
        return self.run("mvn", "-B", f"-Dmaven.repo.local={repository}", f"-DargLine={' '.join(QUICK_JVM)}", *options, "test")

    def test(self, *options):
        """Runs offline. Maven gets a repository of links into the cache, so that this kit does not stay there."""
        for reports in ("target/surefire-reports", "build/test-results"):
            shutil.rmtree(self.folder / reports, ignore_errors=True)
        if self.name == "gradle":
            return self.gradle("--offline", *options)
        local = self.work / "maven"
        if not local.exists():
            local.mkdir()
            for group in DOWNLOADS.iterdir():
                (local / group.name).symlink_to(group)
        return self.maven(local, "--offline", "-Daether.offline.protocols=file", "-Dsurefire.timeout=600", *options)

    def reports(self):
        return [ElementTree.parse(file).getroot() for file in sorted(self.folder.rglob("TEST-*.xml"))]

    def class_path(self):
        """That of Maven's last run."""
        return self.reports()[0].find(".//property[@name='surefire.test.class.path']").get("value")


def fetch(name, work):
    """Runs an empty test without the kit, since the build tools fetch some of their parts only then."""
    sample = Sample(name, work)
    lines = [line for line in sample.build_file.read_text().splitlines() if not re.search("ottla|file:", line)]
    marker = CACHE / f"jvm-{name}-{hashlib.sha256(repr((lines, PINS['GRADLE'])).encode()).hexdigest()[:12]}"
    if marker.exists():
        return
    sample.build_file.write_text("\n".join(lines))
    shutil.rmtree(sample.folder / "src", ignore_errors=True)
    (sample.folder / "src/test/java").mkdir(parents=True)
    # Quarkus fetches the build steps of its extensions when a test of its own starts.
    annotation = "@io.quarkus.test.junit.QuarkusTest" if sample.is_quarkus else ""
    source = annotation + " class EmptyTest { @org.junit.jupiter.api.Test void runs() { } }"
    (sample.folder / "src/test/java/EmptyTest.java").write_text(source)
    (sample.folder / "src/test/resources").mkdir()
    (sample.folder / "src/test/resources/application.properties").write_text("quarkus.devservices.enabled=false")
    if name == "gradle" and not (GRADLE / "bin/gradle").exists():
        if not shutil.which("micromamba"):
            sys.exit(f"unpack Gradle {PINS['GRADLE']} as {GRADLE}, or install micromamba, which then fetches it")
        package = f"gradle={PINS['GRADLE']}"
        subprocess.run(["micromamba", "create", "-qy", "--no-deps", "-p", GRADLE, "-c", "conda-forge", package], check=True)
    result = sample.gradle() if name == "gradle" else sample.maven(DOWNLOADS, "-q")
    if result.returncode != 0:
        sys.exit(result.stdout)
    marker.touch()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        for wanted in sys.argv[1:]:
            fetch(wanted, Path(scratch))
    # Only the libraries that the kit is compiled against are fetched here, because the suite compiles it.
    os.environ["MAVEN_OPTS"] = f"{' '.join(QUICK_JVM)} -Dmaven.repo.local={DOWNLOADS}"
    for boot in "SPRING_BOOT_3", "SPRING_BOOT_4":
        runpy.run_path(str(CHECKOUT / "kits/jvm/build"))["libraries"](PINS[boot])
