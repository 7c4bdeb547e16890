#!/usr/bin/env python3
"""Writes an OCI image layout as one tar: `docker load`, `skopeo copy oci-archive:...` and `ctr image import` take it.

    oci.py [--minimal] OUT.tar ARCH=BINARY,BASE[,DOCUMENT]...

BASE is a folder with the layers of base.py; the documents go to /usr/share/doc/alloy. The image runs as root and has the paths of Grafana's. The
minimal one runs as 65532, and has no programs but the agent. The same input gives the same bytes; times are SOURCE_DATE_EPOCH.
"""

import datetime
import gzip
import hashlib
import io
import json
import os
import pathlib
import re
import sys
import tarfile

from base import needed

ROOT = pathlib.Path(__file__).resolve().parents[2]
UID = 65532
# The user that Grafana's image has beside root.
GRAFANAS_UID = 473
TIME = int(os.environ.get("SOURCE_DATE_EPOCH", "0"))
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"
VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.M).group(1)


def main(out, images, is_minimal):
    blobs = {}

    def blob(media, data, **more):
        digest = hashlib.sha256(data).hexdigest()
        blobs[digest] = data
        return {"mediaType": media, "digest": f"sha256:{digest}", "size": len(data), **more}

    manifests = []
    for image in images:
        arch, _, paths = image.partition("=")
        binary, base, *documents = map(pathlib.Path, paths.split(","))
        program = binary.read_bytes()
        below = ["certificates", "libc", "tools"] if not is_minimal else ["certificates", "libc"] if any(needed(program)) else ["certificates"]
        layers = [(base / f"{name}.tar").read_bytes() for name in below] + [tar(files(program, documents, is_minimal))]
        manifests.append(blob(MANIFEST, as_json({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": blob("application/vnd.oci.image.config.v1+json", as_json(config(arch, layers, is_minimal))),
            "layers": [blob("application/vnd.oci.image.layer.v1.tar+gzip", gzip.compress(layer, 6, mtime=0)) for layer in layers],
        }), platform={"architecture": arch, "os": "linux"}))
    tag = f"{VERSION}-minimal" if is_minimal else VERSION
    index = blob(INDEX, as_json({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests}), annotations={
        "org.opencontainers.image.ref.name": tag, "io.containerd.image.name": f"docker.io/library/alloy:{tag}"})
    entries = [("oci-layout", 0o644, 0, as_json({"imageLayoutVersion": "1.0.0"})),
               ("index.json", 0o644, 0, as_json({"schemaVersion": 2, "mediaType": INDEX, "manifests": [index]}))]
    entries += [(f"blobs/sha256/{digest}", 0o644, 0, data) for digest, data in sorted(blobs.items())]
    pathlib.Path(out).write_bytes(tar(entries))
    print(f"{out}: {index['digest']}, {', '.join(image.partition('=')[0] for image in images)}")


def files(program, documents, is_minimal):
    """(path, mode, owner, content) of all that is in the top layer; a folder has no content."""
    users = {"alloy": UID} if is_minimal else {"alloy": GRAFANAS_UID, "nonroot": UID}
    passwd = "root:x:0:0:root:/root:/bin/sh\n" + "".join(f"{name}:x:{uid}:{uid}::/var/lib/alloy:/bin/false\n" for name, uid in users.items())
    found = [
        # /bin is a link to /usr/bin.
        ("usr/bin/alloy", 0o755, 0, program),
        ("etc/passwd", 0o644, 0, passwd.encode()),
        ("etc/group", 0o644, 0, "".join(f"{name}:x:{gid}:\n" for name, gid in {"root": 0, **users}.items()).encode()),
        ("etc/nsswitch.conf", 0o644, 0, b"hosts: files dns\n"),
        ("etc/alloy/config.alloy", 0o644, 0, b"// Mount your configuration over this file.\n"),
    ]
    found += [(f"usr/share/doc/alloy/{path.name}", 0o644, 0, path.read_bytes()) for path in (ROOT / "LICENSE", *documents)]
    found += [(folder, 0o755, 0, None) for folder in ("etc/alloy-cluster", "proc", "sys", "dev", "run", "var/log")]
    found += [("tmp", 0o1777, 0, None), ("root", 0o700, 0, None)]
    # A container may run as any user. The agent keeps the content of its storage to itself.
    found += [(folder, 0o1777, users["alloy"], None) for folder in ("var/lib/alloy", "var/lib/alloy/data", "data-alloy")]
    return found


def config(arch, layers, is_minimal):
    # Grafana's image stores its data one level deeper than the minimal one. A volume of either is found.
    storage = ["--storage.path=/var/lib/alloy"] if is_minimal else ["--storage.path=/var/lib/alloy/data", "--storage.previous-path=/var/lib/alloy"]
    return {
        "architecture": arch,
        "os": "linux",
        "created": datetime.datetime.fromtimestamp(TIME, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ"),
        "config": {
            # A number: only so can Kubernetes see that it is not root.
            "User": f"{UID}:{UID}" if is_minimal else "0:0",
            "Env": ["PATH=/usr/local/bin:/usr/bin:/bin"],
            "Entrypoint": ["/bin/alloy"],
            "Cmd": ["run", "/etc/alloy/config.alloy", *storage, "--server.http.listen-addr=0.0.0.0:12345"],
            "ExposedPorts": {"12345/tcp": {}, "12345/udp": {}},
            "WorkingDir": "/",
            "Labels": {"org.opencontainers.image.title": "alloy", "org.opencontainers.image.version": VERSION,
                       "org.opencontainers.image.licenses": "Apache-2.0"},
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}" for layer in layers]},
    }


def tar(entries):
    """A tar with these entries and the folders above them, in one order, of one time."""
    entries = {path: (mode, owner, data) for path, mode, owner, data in entries}
    for path in list(entries):
        for folder in list(pathlib.PurePosixPath(path).parents)[:-1]:
            entries.setdefault(str(folder), (0o755, 0, None))
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for path, (mode, owner, data) in sorted(entries.items()):
            entry = tarfile.TarInfo(path)
            entry.mode, entry.uid, entry.gid, entry.mtime = mode, owner, owner, TIME
            entry.type = tarfile.DIRTYPE if data is None else tarfile.REGTYPE
            entry.size = len(data or b"")
            archive.addfile(entry, io.BytesIO(data or b""))
    return out.getvalue()


def as_json(value):
    return json.dumps(value, sort_keys=True).encode()


if __name__ == "__main__":
    words = [word for word in sys.argv[1:] if word != "--minimal"]
    main(words[0], words[1:], "--minimal" in sys.argv)
