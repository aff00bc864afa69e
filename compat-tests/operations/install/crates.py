"""Ottla as Cargo's users get it: packed crates, `cargo install`, and the oldest Rust that Cargo.toml promises."""

import json
import tarfile
from pathlib import Path

from local_broker import Broker
from processes import CACHE, REPOSITORY, check_broker_and_tools, run

MANIFEST = f"--manifest-path={REPOSITORY}/Cargo.toml"
# The subject is which files and features a build gets, so it is not optimized. All builds share their dependencies.
QUICK_BUILD = ["env", f"CARGO_TARGET_DIR={CACHE}/install-target", "CARGO_INCREMENTAL=0"]
INSTALL = [*QUICK_BUILD, "cargo", "install", "--debug", "--locked", "--root=."]


def members():
    return json.loads(run("cargo", "metadata", MANIFEST, "--no-deps", "--format-version=1", "--quiet"))["packages"]


def package():
    """Packs every crate of the workspace that is published into target/package, and returns what Cargo said."""
    options = ["--workspace", *(f"--exclude={crate['name']}" for crate in members() if crate["publish"] == [])]
    return run("cargo", "package", MANIFEST, *options, "--locked", "--allow-dirty", "--no-verify", "--target-dir=target")


def the_crate_is_small_and_packs_without_warnings(_):
    report = package()
    assert "warning" not in report, report
    [crate] = Path("target/package").glob("ottla-[0-9]*.crate")
    with tarfile.open(crate) as archive:
        names = {name.split("/")[1] for name in archive.getnames()}
    assert {"LICENSE", "README.md", "Cargo.lock"} <= names and not {"deploy", ".ci"} & names, names
    assert max(packed.stat().st_size for packed in crate.parent.glob("*.crate")) < 500_000, report


def cargo_builds_the_packed_crates(_):
    """Cargo's own verification would build each crate alone, and its dependencies again for each set of features."""
    package()
    folders = {crate["name"]: f"{crate['name']}-{crate['version']}" for crate in members() if crate["publish"] != []}
    for folder in folders.values():
        # Packed files have a fixed time, by which Cargo would take them for those of an earlier run.
        run("tar", "--touch", "-xf", f"target/package/{folder}.crate")
    root = folders.pop("ottla")
    patches = [f"--config=patch.crates-io.{name}.path='{folder}'" for name, folder in folders.items()]
    run(*QUICK_BUILD, "cargo", "build", f"--manifest-path={root}/Cargo.toml", *patches)
    check_broker_and_tools(f"{CACHE}/install-target/debug/ottla")


def cargo_installs_from_git(_):
    run(*INSTALL, "--git", REPOSITORY.as_uri(), "ottla")
    check_broker_and_tools("bin/ottla")


def cargo_installs_the_broker_without_the_tools(_):
    run(*INSTALL, "--git", REPOSITORY.as_uri(), "ottla", "--no-default-features")
    with Broker(command=["bin/ottla"]) as broker:
        run("bin/ottla", "healthcheck", "--bootstrap", broker.bootstrap)


def the_oldest_rust_accepts_all_code(_):
    [version] = [crate["rust_version"] for crate in members() if crate["name"] == "ottla"]
    # The user's own toolchains stay as they are.
    rustup = [*QUICK_BUILD, f"RUSTUP_HOME={CACHE}/rustup", "rustup"]
    run(*rustup, "toolchain", "install", version, "--profile=minimal", "--no-self-update")
    run(*rustup, "run", version, "cargo", "check", MANIFEST, "--locked", "--workspace", "--all-targets", "--keep-going")
