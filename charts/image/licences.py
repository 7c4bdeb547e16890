#!/usr/bin/env python3
"""Prints the licence texts of everything that is linked into the agent: its crates, the C libraries in them, and Rust's standard library.

    licences.py METADATA.json [NAME=FILE]...

METADATA is what `cargo metadata --locked --filter-platform TARGET` says. Each NAME=FILE is a further part, such as the C library of a static binary.
A text that several parts share is printed once. The same input gives the same bytes.
"""

import collections
import html
import json
import pathlib
import re
import subprocess
import sys
from typing import Any

Json = dict[str, Any]
LICENCE_FILE = re.compile(
    r"(licen[cs]e|copying|copyright|notice|unlicense)(?!.*\.(rs|py|c|h|go|toml|json|ya?ml|sh|in)$)",
    re.IGNORECASE,
)
# These folders of a crate are not compiled into the agent.
NOT_LINKED = {"tests", "test", "testdata", "benches", "examples", "fuzz"}


def main(metadata: Json, further: list[str]) -> None:
    rust = (
        pathlib.Path(
            subprocess.run(
                ["rustc", "--print", "sysroot"], check=True, capture_output=True, text=True
            ).stdout.strip()
        )
        / "share/doc/rust"
    )
    users: dict[str, list[str]] = collections.defaultdict(list)
    crates = linked_crates(metadata)
    for crate in crates:
        folder = pathlib.Path(crate["manifest_path"]).parent
        name = f"{crate['name']} {crate['version']} ({crate['license']})"
        files = [
            path
            for path in sorted(folder.rglob("*"))
            if is_licence(path.relative_to(folder)) and path.is_file()
        ]
        for path in files:
            users[read(path)].append(f"{name}: {path.relative_to(folder)}")
        if not files:
            users[standard_text(crate)].append(
                f"{name}, by {', '.join(crate['authors']) or 'its authors'}; the crate has no licence file"
            )
    if (notices := rust / "COPYRIGHT-library.html").exists():
        users[
            re.sub(r"\n\s*\n", "\n\n", html.unescape(re.sub(r"<[^>]*>", "", read(notices))))
        ].append("Rust's standard library")
    users[apache()].append(
        "Rust's standard library (MIT OR Apache-2.0), by The Rust Project Developers"
    )
    for part in further:
        name, _, file = part.partition("=")
        users[read(pathlib.Path(file))].append(name)
    sys.stdout.buffer.write(
        "".join(
            f"{'=' * 100}\n{chr(10).join(names)}\n{'-' * 100}\n{text}\n\n"
            for text, names in users.items()
        ).encode()
    )


def linked_crates(metadata: Json) -> list[Json]:
    """Returns the crates of others that are compiled into the agent, without those that only build or test it."""
    packages = {package["id"]: package for package in metadata["packages"]}
    nodes = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    linked, waiting = (
        set(),
        [key for key, package in packages.items() if package["name"] == "alloy-bin"],
    )
    while waiting:
        if (key := waiting.pop()) not in linked:
            linked.add(key)
            waiting += [
                one["pkg"]
                for one in nodes[key]["deps"]
                if any(kind["kind"] is None for kind in one["dep_kinds"])
            ]
    # The build copies the patterns of this crate into the agent.
    linked |= {key for key, package in packages.items() if package["name"] == "grok"}
    return sorted(
        (packages[key] for key in linked if packages[key]["source"]),
        key=lambda crate: (crate["name"], crate["version"]),
    )


def is_licence(path: pathlib.Path) -> bool:
    return (
        bool(LICENCE_FILE.match(path.name)) or path.parent.name.lower() == "licenses"
    ) and NOT_LINKED.isdisjoint(path.parts)


def standard_text(crate: Json) -> str:
    """Returns the text of a licence that a crate only names."""
    if "Apache-2.0" in (crate["license"] or "") and " AND " not in crate["license"]:
        return apache()
    if crate["license"] == "MIT":
        return MIT
    if crate["license"] == "0BSD":
        return "The licence 0BSD asks for no notice."
    sys.exit(
        f"{crate['name']} has no licence file, and the text of {crate['license']} is not known: add it to charts/image/licences.py"
    )


def apache() -> str:
    return read(pathlib.Path(__file__).resolve().parents[2] / "LICENSE")


def read(path: pathlib.Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").strip("\n")


MIT = """\
Permission is hereby granted, free of charge, to any person obtaining a copy of this software and associated documentation files (the "Software"), to
deal in the Software without restriction, including without limitation the rights to use, copy, modify, merge, publish, distribute, sublicense, and/or
sell copies of the Software, and to permit persons to whom the Software is furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM, OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN
THE SOFTWARE."""

if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    main(json.loads(pathlib.Path(sys.argv[1]).read_text()), sys.argv[2:])
