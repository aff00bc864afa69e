"""The checkout that a release is made of, as Cargo sees it."""

import functools
import json
from typing import TypedDict

from image.checkout import REPOSITORY
from image.debian import output_of


class Crate(TypedDict):
    name: str
    version: str
    description: str
    license: str
    manifest_path: str


def cargo(*arguments: str) -> str:
    return output_of("cargo", *arguments, "--locked", "--color=never", cwd=REPOSITORY)


@functools.cache
def crates(*options: str) -> list[Crate]:
    return list(json.loads(cargo("metadata", "--format-version=1", *options))["packages"])


@functools.cache
def manifest() -> Crate:
    return next(crate for crate in crates("--no-deps") if crate["name"] == "ottla")


def dependencies(edges: str, targets: list[str]) -> list[Crate]:
    """The foreign crates that `cargo tree --edges` reaches from Ottla, with its default features."""
    options = [f"--target={target}" for target in targets]
    tree = cargo("tree", "--package=ottla", f"--edges={edges}", "--prefix=none", *options)
    names = {" ".join(line.split()[:2]) for line in tree.splitlines()[1:]}
    known = crates(*(f"--filter-platform={target}" for target in targets))
    own = {crate["name"] for crate in crates("--no-deps")}
    foreign = [crate for crate in known if crate["name"] not in own]
    return [crate for crate in foreign if f"{crate['name']} v{crate['version']}" in names]
