"""The images that each node imports at its start."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile

from image import ARCH
from lib import ROOT, need

from .machine import scratch

NEEDS = ("cargo", "apt-get", "strip")
BUSYBOX = "docker.io/library/busybox:local"


def folder() -> pathlib.Path:
    (scratch() / "images").mkdir(exist_ok=True)
    return scratch() / "images"


def build_agent(program: str) -> None:
    """Builds the full and the minimal image as a user does. This needs the network."""
    # Without its symbols, the agent is packed in half the time.
    build("strip", "-o", scratch() / "alloy", program)
    build(ROOT / "charts/image/build.sh", "--program", scratch() / "alloy", folder() / "alloy.tar")


def build_released(commit: str, program: str) -> None:
    """Unpacks the charts of a commit into the scratch folder `released`, and builds its image on the layers of `build_agent`."""
    source = scratch() / "released"
    source.mkdir()
    build("git", "-C", ROOT, "archive", f"--output={source}.tar", commit)
    build("tar", "-x", "-C", source, "-f", f"{source}.tar", "charts", "Cargo.toml", "LICENSE")
    # Until the version is raised, the release has the same tag as this commit, and one image would replace the other.
    for name, line in (
        ("Cargo.toml", r'^version = "[^"]*'),
        ("charts/alloy/Chart.yaml", r"^appVersion: .*"),
    ):
        text = (source / name).read_text()
        (source / name).write_text(re.sub(line, r"\g<0>-released", text, flags=re.MULTILINE))
    # build.sh would also write manual pages, for which the released agent of .ci/run has no command.
    parts = f"{ARCH}={program},{scratch()}/target/package/{ARCH}"
    build(sys.executable, source / "charts/image/oci.py", folder() / "released.tar", parts)


def build(*command: str | pathlib.Path) -> None:
    environment = os.environ | {"CARGO_TARGET_DIR": f"{scratch()}/target"}
    if code := subprocess.run(command, env=environment, check=False).returncode:
        sys.exit(f"FAILED: {command[0]} ended with {code}")


def build_busybox() -> None:
    """Builds an image in Docker's format for workloads. It is the pause image, too."""
    parts = scratch() / "busybox"
    (parts / "bin").mkdir(parents=True)
    shutil.copy(need("busybox"), parts / "bin")
    for name in ("sh", "sleep"):
        (parts / "bin" / name).symlink_to("busybox")
    with tarfile.open(parts / "layer.tar", "w") as layer:
        layer.add(parts / "bin", "bin")
    digest = hashlib.sha256((parts / "layer.tar").read_bytes()).hexdigest()
    config = {
        "architecture": ARCH,
        "os": "linux",
        "config": {"Env": ["PATH=/bin"], "Cmd": ["sleep", "2147483647"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [BUSYBOX], "Layers": ["layer.tar"]}]
    (parts / "config.json").write_text(json.dumps(config))
    (parts / "manifest.json").write_text(json.dumps(manifest))
    with tarfile.open(folder() / "busybox.tar", "w") as image:
        for name in ("manifest.json", "config.json", "layer.tar"):
            image.add(parts / name, name)
