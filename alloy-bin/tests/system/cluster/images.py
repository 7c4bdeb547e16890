"""The images that each node imports at its start."""

import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tarfile

from image import ARCH
from lib import need

from .machine import scratch

NEEDS = ("cargo", "apt-get", "strip")
BUSYBOX = "docker.io/library/busybox:local"


def folder() -> pathlib.Path:
    (scratch() / "images").mkdir(exist_ok=True)
    return scratch() / "images"


def build_agent(name: str, source: pathlib.Path, program: str) -> None:
    """Builds the full and the minimal image with the script of this source tree. This needs the network."""
    build = scratch() / f"build-{name}"
    build.mkdir()
    # Without its symbols, the agent is packed in half the time.
    subprocess.run(["strip", "-o", build / "alloy", program], check=True)
    built = subprocess.run(
        [source / "charts/image/build.sh", "--program", build / "alloy", folder() / f"{name}.tar"],
        env=os.environ | {"CARGO_TARGET_DIR": str(build)},
        check=False,
    )
    if built.returncode:
        sys.exit(f"FAILED: charts/image/build.sh ended with {built.returncode}")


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
