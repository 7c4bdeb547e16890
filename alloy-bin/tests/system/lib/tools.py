"""Packages from registries. They are kept in ALLOY_CI_CACHE, and fetched once."""

import contextlib
import fcntl
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence

from .programs import CACHE

# OpenTelemetry's SDK for Python.
SDK = [
    "opentelemetry-sdk==1.46.2",
    "opentelemetry-exporter-otlp-proto-grpc==1.46.2",
    "opentelemetry-exporter-otlp-proto-http==1.46.2",
]


@contextlib.contextmanager
def only_one(name: str) -> Iterator[None]:
    """Lets one of the tests that run side by side fetch this, while the others wait."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@contextlib.contextmanager
def fetching(name: str, packages: Sequence[str]) -> Iterator[bool]:
    """Says whether these are still to be fetched into the folder with this name."""
    stamp, wanted = CACHE / name / "packages", "\n".join(packages)
    with only_one(name):
        stamp.parent.mkdir(exist_ok=True)
        yield not stamp.exists() or stamp.read_text() != wanted
        stamp.write_text(wanted)


def python_with(name: str, packages: Sequence[str]) -> pathlib.Path:
    """Returns a Python that has these packages of PyPI."""
    python = CACHE / name / "bin/python"
    with fetching(name, packages) as is_missing:
        if is_missing:
            subprocess.run([sys.executable, "-m", "venv", "--clear", CACHE / name], check=True)
            subprocess.run(
                [
                    python,
                    "-m",
                    "pip",
                    "install",
                    "--quiet",
                    "--no-input",
                    "--disable-pip-version-check",
                    *packages,
                ],
                check=True,
            )
    return python


def restart_with(name: str, packages: Sequence[str]) -> None:
    """Runs this script again with a Python that has these packages, unless this is it."""
    if pathlib.Path(sys.prefix).resolve() != (CACHE / name).resolve():
        python = python_with(name, packages)
        os.execv(python, [str(python), *sys.argv])


def node_modules(name: str, packages: Sequence[str]) -> pathlib.Path | None:
    """Returns a folder with these packages of npm, or None where there is no npm."""
    if not shutil.which("npm"):
        return None
    with fetching(name, packages) as is_missing:
        if is_missing:
            (CACHE / name / "package.json").write_text("{}")
            subprocess.run(
                ["npm", "install", "--silent", "--no-fund", "--no-audit", *packages],
                cwd=CACHE / name,
                check=True,
            )
    return CACHE / name
