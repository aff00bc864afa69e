"""Installs the kits from a copy of the checkout. In place of cargo stands a script that notes its calls and names the tested binary."""

import http.server
import json
import os
import re
import shutil
import signal
import sys
import tempfile
import threading
import tomllib
from pathlib import Path

from projects import HERE, REPOSITORY, Project, examples, release, run
from verdicts import check, check_each, expect, finish

BINARY = os.environ["OTTLA_BINARY"]
INSTALLERS = "{OTTLA_CACHE}/kits-installers-{UV_VERSION}-{PNPM_VERSION}/bin".format(**os.environ)
HOLDERS = {"python": ["python", "holder.py"], "node": ["node", "holder.cjs"], "go": ["go", "run", "./holder"]}
COMMANDS = [line.partition("#")[0].strip() for line in examples("bash")[0].splitlines()]


def make_clone(work):
    clone = work / "a place/ottla"
    parts = ["kits", "Cargo.*", ".cargo", ".gitignore", "LICENSE", "package.json", "pyproject.toml", "src/main.rs", "*/versions"]
    for name in run("git", "ls-files", "--cached", "--others", "--exclude-standard", *parts, cwd=REPOSITORY).splitlines():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(REPOSITORY / name, clone / name)
    run("sh", "-ec", "git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm copy", cwd=clone)
    (work / "ottla.git").symlink_to(clone)
    return clone


def make_project(clone, language):
    folder = shutil.copytree(HERE / language, Path(tempfile.mkdtemp(dir=clone.parent)), dirs_exist_ok=True)
    (folder / "bin").mkdir()
    message = json.dumps({"executable": str(folder / "release/ottla")}, separators=(",", ":"))
    (folder / "release").mkdir()
    (folder / "release/ottla").symlink_to(BINARY)
    (folder / "calls").touch()
    (folder / "bin/cargo").write_text(f"#!/bin/sh\necho \"$PWD $*\" >> '{folder}/calls'\necho '{message}'\n")
    (folder / "bin/cargo").chmod(0o755)
    variables = {name: value for name, value in os.environ.items() if name not in ("OTTLA_BIN", "PYTHONPATH", "VIRTUAL_ENV")}
    variables |= {"PATH": f"{folder}/bin:{folder}/.venv/bin:{INSTALLERS}:{os.environ['PATH']}"}
    variables |= {"GOCACHE": run("go", "env", "GOCACHE").strip()}
    variables |= {"XDG_CACHE_HOME": str(folder / "cache"), "PIP_NO_INDEX": "1", "PIP_PYTHON": ".venv/bin/python", "GOPROXY": "off"}
    project = Project(folder, variables | {"npm_config_audit": "false", "UV_PYTHON_DOWNLOADS": "never"})
    project.run(sys.executable, "-m", "venv", "--without-pip", ".venv")
    (folder / "pyproject.toml").write_text('[project]\nname = "shop"\nversion = "1"\nrequires-python = ">=3.8"\n')
    (folder / "package.json").write_text("{}")
    (folder / "go.mod").write_text("module shop\n\ngo 1.21\n")
    return project


def builds(project):
    """Cargo compiles once for each place and set of arguments."""
    return set((project.folder / "calls").read_text().splitlines())


def install(clone, word, language, source):
    [command] = [line for line in COMMANDS if word in line]
    project = make_project(clone, language)
    if source == "git":
        command = command.replace("../ottla", f"git+file://{clone.parents[1]}/ottla.git")
    project.run("sh", "-c", command, **({"OTTLA_BIN": BINARY} if source == "binary" else {}))
    expect(len(builds(project)), 0 if source == "binary" else 1, "builds")
    if source == "path":
        assert builds(project).pop().startswith(f"{clone} build --release --locked ")
    (project.folder / "release/ottla").unlink()
    assert "/ottla-" in project.run(*HOLDERS[language])
    if language == "go":
        assert "kafka.go" in project.run("go", "list", "-find", "-f", "{{.GoFiles}}", "example.com/ottla/kafka")
    if language == "node":
        project.run("node", "-e", "new (require('ottla').KafkaContainer)().start()")
    if language == "python":
        project.run("python", "-c", "from ottla.kafka import KafkaContainer; KafkaContainer().start()")
        assert "ottla @ " in project.run("pip", "freeze"), "a frozen list would ask a registry"
    expect(run("git", "status", "--short", cwd=clone), "", "changes of the clone")


def maven_installs_the_kit_with_its_binary(clone):
    [command] = [line for line in COMMANDS if "mvn" in line]
    project = make_project(clone, "python")
    project.run(*command.split(), "-q", "-B", f"-Dottla.repository={project.folder}/m2")
    expect(len(builds(project)), 1, "builds")
    (project.folder / "Use.java").write_text("class Use { public static void main(String[] none) { ottla.test.Ottla.start().reset(); } }")
    project.run("java", "-cp", ":".join(str(jar) for jar in project.folder.glob("m2/**/*.jar") if "sources" not in jar.name), "Use.java")


def a_checkout_of_a_go_project_works_with_and_without_vendoring(clone):
    project = make_project(clone, "go")
    (project.folder / "kit_test.go").unlink()
    script = "git init -q; $0; git add .; git clean -qfX .ottla; go mod download; $0; go mod vendor; $0; git add .; git clean -qfX"
    project.run("sh", "-ec", script, "../ottla/kits/go/install")
    project.run(*HOLDERS["go"])


def make_go_module(folder, name):
    folder.mkdir(exist_ok=True)
    (folder / "go.mod").write_text(f"module {name}\n\ngo 1.21\n")
    (folder / "shop.go").write_text("package shop\n")
    test = 'package shop\n\nimport (\n\t"testing"\n\n\t"example.com/ottla"\n)\n\n'
    (folder / "shop_test.go").write_text(test + "func TestStart(t *testing.T) { ottla.Start(t, ottla.Options{}) }\n")


def the_modules_of_a_go_workspace_each_install_the_kit(clone):
    project = make_project(clone, "python")
    (project.folder / "go.mod").unlink()
    for name in "orders", "billing":
        make_go_module(project.folder / name, f"shop.test/{name}")
    (project.folder / "billing/shop.go").write_text('package shop\n\nimport _ "shop.test/orders"\n')
    script = 'go work init orders billing; (cd orders; "$0"); (cd billing; "$0"); go test ./orders ./billing'
    script += '; (cd orders; GOWORK=off go test); (cd billing; "$0" --as-package); go test ./orders ./billing'
    project.run("sh", "-ec", script, clone / "kits/go/install")
    assert str(project.folder) not in (project.folder / "go.work").read_text()


def a_go_workspace_chooses_another_copy_when_its_own_becomes_a_package(clone):
    project = make_project(clone, "python")
    (project.folder / "go.mod").unlink()
    for name in "orders", "billing", "stock":
        make_go_module(project.folder / name, f"shop.test/{name}")
    script = 'go work init orders billing stock; for name in orders billing stock; do (cd $name; "$0"); done'
    script += '; (cd stock; "$0" --as-package); go vet ./orders ./billing ./stock'
    script += '; for name in orders billing; do (cd $name; "$0" --as-package); done; go vet ./orders ./billing ./stock'
    project.run("sh", "-ec", script, clone / "kits/go/install")
    assert "ottla" not in (project.folder / "go.work").read_text()


def the_go_installer_leaves_the_vendor_folder_alone(clone):
    project, install = make_project(clone, "python"), clone / "kits/go/install"
    make_go_module(project.folder, "shop")
    make_go_module(project.folder / "prices", "shop.test/prices")
    (project.folder / "prices/shop_test.go").unlink()
    (project.folder / "shop.go").write_text('package shop\n\nimport _ "shop.test/prices"\n')
    script = "go mod edit -require=shop.test/prices@v0.0.0 -replace=shop.test/prices=./prices; mv shop_test.go later; go mod vendor"
    project.run("sh", "-ec", script + "; mv later shop_test.go; echo '// mended' >> vendor/shop.test/prices/shop.go; cp -R vendor .before")
    project.run("sh", "-ec", '"$0"; diff -r .before vendor; go vet', install)
    project.run("sh", "-ec", 'rm -r vendor .ottla; "$0"; cp -R .before vendor', install)
    assert "run: go mod vendor" in project.run(install)
    project.run("diff", "-r", ".before", "vendor")


def the_go_installer_changes_nothing_of_a_file_but_its_imports(clone):
    project, install = make_project(clone, "python"), clone / "kits/go/install"
    project.run(install)
    # KIT marks the imports.
    files = {
        "broken_test.go": 'package shop\n\nimport "KIT"\n\nfunc unfinished( {\n',
        "windows_lines.go": 'package shop\r\n\r\nimport (\r\n\tkit   "KIT" // var\r\n\t_ `KIT/kafka`\r\n)\r\nvar  x = 1',
        "text.go": '/*\nimport "example.com/ottla"\n*/\npackage shop; import ("KIT")\nvar names = []string{\n\t"example.com/ottla",\n}\n',
        "testdata/input.go": 'package input\nimport "example.com/ottla"\n',
    }
    (project.folder / "testdata").mkdir()
    for name, text in files.items():
        (project.folder / name).write_bytes(text.replace("KIT", "example.com/ottla").encode())
    project.run(install, "--as-package")
    for name, text in files.items():
        expect((project.folder / name).read_bytes().decode(), text.replace("KIT", "shop/.ottla"), name)
    assert not (project.folder / ".ottla/go").exists()


def the_go_installer_does_not_raise_the_version_of_go(clone):
    project = make_project(clone, "python")
    (project.folder / "go.mod").write_text("module shop\n\ngo 1.20\n")
    assert "go get go@1.21" in project.run(clone / "kits/go/install", code=1)
    expect((project.folder / "go.mod").read_text(), "module shop\n\ngo 1.20\n")
    assert not (project.folder / ".ottla").exists()


def a_dockerfile_that_copies_only_go_mod_still_builds(clone):
    project = make_project(clone, "python")
    make_go_module(project.folder, "shop.test/orders")
    (project.folder / "Dockerfile").write_text("FROM golang\nCOPY go.mod go.sum ./\nRUN go mod download\nCOPY . .\n")
    script = 'git init -q; "$0"; go mod tidy; go test ./...; mkdir .image; cp go.mod .image; (cd .image; go mod download)'
    script += '; rm Dockerfile; git add .ottla; git clean -qfX .ottla; go vet ./...; go mod tidy; "$0"; go test ./...'
    project.run("sh", "-ec", script, clone / "kits/go/install")
    assert "ottla" not in (project.folder / "go.mod").read_text()


def a_go_project_with_the_kit_as_a_module_is_warned_of_its_dockerfile(clone):
    project, install = make_project(clone, "python"), clone / "kits/go/install"
    make_go_module(project.folder, "shop")
    project.run(install)
    (project.folder / "Dockerfile").write_text("COPY go.* ./\n")
    assert "--as-package" in project.run(install)
    project.run("sh", "-ec", 'go test; "$0" --as-package; go test', install)
    assert "ottla" not in (project.folder / "go.mod").read_text()


def the_image_takes_the_build_of_the_checkout(clone):
    project = make_project(clone, "python")
    script = "import checkout; print(checkout.release_binary())"
    path = project.run("python", "-Bc", script, PYTHONPATH=REPOSITORY / "deploy/image", OTTLA_BIN=BINARY)
    expect(path, f"{project.folder}/release/ottla\n")


def a_wrong_binary_is_named(clone):
    for binary in "ottla", "/bin/true", "/missing":
        assert "error: OTTLA_BIN" in make_project(clone, "python").run("pip", "install", clone, code=1, OTTLA_BIN=binary)


def npm_has_the_version_of_cargo(clone):
    version = tomllib.loads((clone / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    expect(json.loads((clone / "package.json").read_text())["version"], version)


def the_kits_break_nothing_on_windows(clone):
    run("go", "build", cwd=clone / "kits/go", env=os.environ | {"GOOS": "windows"})
    run(sys.executable, "-Bc", "import os, random; del os.register_at_fork; import ottla", cwd=clone / "kits/python")


def pnpm_asks_no_registry_for_a_release(clone):
    paths = []

    class Registry(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            paths.append(self.path)
            self.send_error(404)

    project = make_project(clone, "node")
    release(BINARY, project.folder / "dist", "--only=node")
    with http.server.HTTPServer(("127.0.0.1", 0), Registry) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        options = [f"--registry=http://127.0.0.1:{server.server_port}", "--store-dir=store"]
        project.run("pnpm", "add", *options, *project.folder.glob("dist/*.tgz"))
        server.shutdown()
    expect([path for path in paths if "ottla" in path], [], "requests to the registry")
    project.run(*HOLDERS["node"])


def the_action_builds_once_and_starts_a_broker(clone):
    project = make_project(clone, "python")
    files = {name: project.folder / name for name in ("GITHUB_OUTPUT", "GITHUB_ENV", "GITHUB_PATH")}
    project.environment |= files | {"RUNNER_TEMP": project.folder, "KAFKA_NUM_PARTITIONS": "many"}
    step = clone / "kits/action/step"

    def values(name):
        return dict(line.split("=", 1) for line in files[name].read_text().splitlines())

    keys = []
    for text in "one", "one", "two":
        (clone / "src/new.rs").write_text(text)
        project.run(step, "key")
        project.run(step, "build")
        keys.append(values("GITHUB_OUTPUT")["key"])
    (clone / "src/new.rs").unlink()
    assert keys[0] == keys[1] != keys[2]
    expect((project.folder / "calls").read_text().count("\n"), 1, "calls of cargo")
    project.environment |= values("GITHUB_ENV")
    assert "--$(" in project.run(step, "start", code=1, ARGUMENTS="--$(wrong)")
    output = project.run(step, "start", ARGUMENTS="--test --ephemeral --port 0 --http-port 0\n--topic 'orders'")
    try:
        assert "orders" in run(BINARY, "tools", "topics", "--list", "--bootstrap-server", values("GITHUB_OUTPUT")["bootstrap-servers"])
    finally:
        os.kill(int(re.search(r"process (\d+)", output)[1]), signal.SIGTERM)


with tempfile.TemporaryDirectory(prefix="ottla-kits-") as work:
    clone = make_clone(Path(work))
    for word, language in ("pip", "python"), ("uv", "python"), ("npm", "node"), ("go", "go"):
        for source in ["path", "binary"] if word == "go" else ["path", "binary", "git"]:
            check(f"{word}/{source}", install, clone, word, language, source)
    check_each([maven_installs_the_kit_with_its_binary, a_checkout_of_a_go_project_works_with_and_without_vendoring], clone)
    check_each([the_modules_of_a_go_workspace_each_install_the_kit, a_dockerfile_that_copies_only_go_mod_still_builds], clone)
    check_each([a_go_project_with_the_kit_as_a_module_is_warned_of_its_dockerfile], clone)
    check_each([a_go_workspace_chooses_another_copy_when_its_own_becomes_a_package, the_go_installer_leaves_the_vendor_folder_alone], clone)
    check_each([the_go_installer_changes_nothing_of_a_file_but_its_imports, the_go_installer_does_not_raise_the_version_of_go], clone)
    check_each([a_wrong_binary_is_named, npm_has_the_version_of_cargo, the_kits_break_nothing_on_windows], clone)
    check_each([the_image_takes_the_build_of_the_checkout], clone)
    check_each([pnpm_asks_no_registry_for_a_release, the_action_builds_once_and_starts_a_broker], clone)
finish()
