"""Podman with storage, networks and settings of the test's own."""

from .programs import FOLDER, need, run

# Podman's defaults on a machine without systemd. Debian's crun refuses machines with both versions of cgroups.
PODMAN = f"""\
[containers]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
tmp_dir = "{FOLDER}/libpod"
[network]
network_backend = "netavark"
network_config_dir = "{FOLDER}/networks"
"""


def podman(*words: str) -> list[str]:
    """Returns a command of Podman, which also writes to fixed folders: these are the test's own mounts."""
    (FOLDER / "containers.conf").write_text(PODMAN)
    for fixed in ("/run", "/var/lib"):
        run("mount", "-t", "tmpfs", "tmpfs", fixed)
    return [
        "env",
        f"CONTAINERS_CONF={FOLDER}/containers.conf",
        need("podman"),
        f"--root={FOLDER}/root",
        f"--runroot={FOLDER}/runroot",
        "--storage-driver=vfs",
        *words,
    ]
