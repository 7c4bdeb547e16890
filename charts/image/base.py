#!/usr/bin/env python3
"""Makes the layers below the agent from the packages of this machine's Debian or Ubuntu. It needs no root, and installs nothing.

    base.py FOLDER ARCH

| file in FOLDER | content |
| --- | --- |
| certificates.tar | the certificate authorities |
| libc.tar | the libraries of an agent that is not static |
| tools.tar | journalctl, git, ssh, and a shell with its usual commands |

A layer has only the named files and the libraries that they need. For each package from which a file is taken, it has the copyright file, and the
entry in var/lib/dpkg/status.d by which scanners know the version. The same packages give the same bytes.
"""

import fnmatch
import io
import os
import pathlib
import posixpath
import shutil
import struct
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from typing import NamedTuple

# The packages, each with the files that a layer takes from it. Libraries that a program names in its header are found without being listed.
LIBC = {
    "libc6": [
        "usr/lib64/*",
        "usr/lib/ld-linux*",
        *(
            f"*/lib{name}.so.?"
            for name in ("c", "m", "dl", "pthread", "rt", "nss_dns", "nss_files")
        ),
    ],
    "libgcc-s1": ["*/libgcc_s.so.1"],
}
TOOLS = {
    "systemd": ["usr/bin/journalctl"],
    # journalctl may load these only when it meets a compressed entry.
    "libzstd1": ["*/libzstd.so.1"],
    "liblz4-1": ["*/liblz4.so.1"],
    "liblzma5": ["*/liblzma.so.5"],
    "git": [
        "usr/bin/git",
        "usr/bin/git-upload-pack",
        "usr/lib/git-core/git-remote-http",
        "usr/lib/git-core/git-remote-https",
        "usr/share/git-core/templates/description",
    ],
    "openssh-client": ["usr/bin/ssh"],
    # Health checks and hooks that were written for Grafana's image use these.
    "bash": ["usr/bin/bash"],
    "dash": ["usr/bin/sh"],
    "coreutils": ["usr/bin/*"],
    "grep": ["usr/bin/grep"],
    "sed": ["usr/bin/sed"],
    "findutils": ["usr/bin/find", "usr/bin/xargs"],
    "hostname": ["usr/bin/hostname"],
}
# Copyright files refer to the licence texts in this package.
LICENCES = {"base-files": ["usr/share/common-licenses/*"]}
AUTHORITIES = "usr/share/ca-certificates/mozilla/*"
# Debian keeps these folders below usr, and links to them from the root.
MERGED = ("bin", "sbin", "lib", "lib64")


class File(NamedTuple):
    """A file or a symbolic link of a package."""

    package: str
    mode: int
    data: bytes = b""
    link: str = ""


class Packages:
    """The files of packages, by their paths without a leading slash."""

    def __init__(self, archives: list[pathlib.Path]) -> None:
        self.files: dict[str, File] = {}
        self.entries: dict[str, bytes] = {}
        for archive in archives:
            package = archive.name.partition("_")[0]
            self.entries[package] = output("dpkg-deb", "--field", archive)
            with tarfile.open(
                fileobj=io.BytesIO(output("dpkg-deb", "--fsys-tarfile", archive))
            ) as content:
                for member in content:
                    path = merged(member.name)
                    if member.issym() and merged(member.linkname) != path:
                        self.files[path] = File(package, 0o777, link=member.linkname)
                    elif not member.issym() and (data := content.extractfile(member)):
                        # No program keeps a setuid bit.
                        self.files[path] = File(package, member.mode & 0o755, data.read())
        self.libraries = {
            posixpath.basename(path): path
            for path in sorted(self.files)
            if path.startswith("usr/lib/") and ".so" in path
        }

    def select(self, wanted: dict[str, list[str]]) -> dict[str, File]:
        """Returns the wanted files with everything that they need."""
        waiting = []
        for package, patterns in wanted.items():
            found = [
                path
                for path, file in self.files.items()
                if file.package == package and any(fnmatch.fnmatch(path, one) for one in patterns)
            ]
            waiting += found or sys.exit(f"the package {package} has none of {', '.join(patterns)}")
        chosen: dict[str, File] = {}
        while waiting:
            if (path := waiting.pop()) in chosen:
                continue
            file = chosen[path] = self.files.get(path) or sys.exit(f"no package has {path}")
            if file.link:
                waiting.append(target(path, file.link))
            waiting += [
                self.libraries.get(name) or sys.exit(f"no package has {name}, which {path} needs")
                for name in needed(file.data)
            ]
        return chosen

    def describe(self, packages: set[str]) -> dict[str, File]:
        """Returns the copyright files and the entries of these packages."""
        found = {}
        for package in packages:
            folder = f"usr/share/doc/{package}"
            # Packages of one source may share their folder.
            shared = target(folder, self.files[folder].link) if folder in self.files else folder
            found[f"{folder}/copyright"] = self.files[f"{shared}/copyright"]
            found[f"var/lib/dpkg/status.d/{package}"] = File(package, 0o644, self.entries[package])
        return found


def main(folder: pathlib.Path, arch: str) -> None:
    packages = Packages(
        download(folder / "apt", arch, [*LIBC, *TOOLS, *LICENCES, "ca-certificates"])
    )
    authorities = sorted(packages.select({"ca-certificates": [AUTHORITIES]}).items())
    bundle = File(
        "ca-certificates", 0o644, b"".join(file.data.rstrip() + b"\n" for _, file in authorities)
    )
    certificates = {"etc/ssl/certs/ca-certificates.crt": bundle, **packages.select(LICENCES)}
    if release := packages.files.get("usr/lib/os-release"):
        certificates["etc/os-release"] = release
    libc = packages.select(LIBC)
    tools = {path: file for path, file in packages.select(TOOLS).items() if path not in libc}
    for name, files in (("certificates", certificates), ("libc", libc), ("tools", tools)):
        write_layer(
            folder / f"{name}.tar",
            files | packages.describe({file.package for file in files.values()}),
        )


def download(folder: pathlib.Path, arch: str, packages: list[str]) -> list[pathlib.Path]:
    """Downloads the newest packages with their dependencies. apt gets lists of its own, and sees a machine on which nothing is installed."""
    if not shutil.which("apt-get"):
        sys.exit(
            "the images are made from Debian's or Ubuntu's packages, and there is no apt-get here: use charts/image/Containerfile"
        )
    shutil.rmtree(folder / "archives", ignore_errors=True)
    for part in ("lists/partial", "archives/partial"):
        (folder / part).mkdir(parents=True, exist_ok=True)
    (folder / "status").write_text("")
    # The hooks of this machine's apt must not run: they would clean up its own cache.
    (folder / "apt.conf").write_text(
        "#clear APT::Update::Pre-Invoke;\n#clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n"
    )
    options = {
        "Dir::State": folder,
        "Dir::State::status": folder / "status",
        "Dir::State::lists": folder / "lists",
        "Dir::Cache": folder,
        "Dir::Cache::archives": folder / "archives",
        "APT::Architecture": arch,
        "APT::Architectures": arch,
        "Acquire::Languages": "none",
    }
    apt = [
        "apt-get",
        "-qq",
        f"--config-file={folder}/apt.conf",
        *(f"-o{name}={value}" for name, value in options.items()),
    ]
    # A source that has nothing to do with these packages may fail.
    subprocess.run([*apt, "update"], check=False)
    if subprocess.run(
        [*apt, "install", "--download-only", "--no-install-recommends", *packages], check=False
    ).returncode:
        sys.exit(f"apt-get cannot download the packages for {arch}: see its message above")
    return sorted((folder / "archives").glob("*.deb"))


def write_layer(path: pathlib.Path, files: dict[str, File]) -> None:
    files = files | {name: File("", 0o777, link=f"usr/{name}") for name in MERGED}
    folders = {
        str(folder) for name in files for folder in list(pathlib.PurePosixPath(name).parents)[:-1]
    }
    with tarfile.open(path, "w", format=tarfile.GNU_FORMAT) as archive:
        for name in sorted(folders | files.keys()):
            entry, file = tarfile.TarInfo(name), files.get(name, File("", 0o755))
            entry.type = (
                tarfile.DIRTYPE
                if name in folders
                else tarfile.SYMTYPE
                if file.link
                else tarfile.REGTYPE
            )
            entry.mode, entry.linkname, entry.size = file.mode, file.link, len(file.data)
            archive.addfile(entry, io.BytesIO(file.data))


def merged(path: str) -> str:
    path = posixpath.normpath(path).lstrip("/")
    return f"usr/{path}" if path.partition("/")[0] in MERGED else path


def target(path: str, link: str) -> str:
    return merged(posixpath.join(posixpath.dirname(path), link))


def needed(program: bytes) -> Iterator[str]:
    """Yields the libraries that a little-endian ELF file of 64 bits names (System V ABI, "Dynamic Section")."""
    if not program.startswith(b"\x7fELF\x02\x01"):
        return
    dynamic_section, needed_tag = 6, 1
    (first,) = struct.unpack_from("<Q", program, 0x28)
    size, count = struct.unpack_from("<HH", program, 0x3A)
    # The type, the offset, the size, and the section with the texts.
    sections = [
        struct.unpack_from("<4xI16xQQI", program, first + index * size) for index in range(count)
    ]
    for kind, offset, length, texts in sections:
        if kind == dynamic_section:
            for tag, value in struct.iter_unpack("<qQ", program[offset : offset + length]):
                if tag == needed_tag:
                    begin = sections[texts][1] + value
                    yield program[begin : program.index(0, begin)].decode()


def output(*command: str | os.PathLike[str]) -> bytes:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]).absolute(), sys.argv[2])
