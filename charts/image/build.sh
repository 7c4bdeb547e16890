#!/usr/bin/env bash
# Builds a tarball and two images, without Docker: OUT.tar, which replaces Grafana's, and OUT-minimal.tar.
#
#   charts/image/build.sh [--tarballs FOLDER] [--program FILE] [OUT.tar [ARCH...]]
#
#   FOLDER   where the tarballs go (target/tarballs)
#   FILE     an agent of this commit that is built already, for this machine
#   OUT.tar  target/alloy-image.tar
#   ARCH     amd64 or arm64: static binaries for these. This needs rustup, and fetches zig from PyPI for the C parts.
#            Without ARCH, the binary is for this machine and its C library, and the installed Rust and C compiler build it.
#
# Needs Python 3.11 or newer, and for the images apt-get. The same commit, toolchain and packages give the same bytes.
set -euo pipefail
usage() {
    sed -n '2,/^set/s/^# \?//p' "$root/charts/image/build.sh" >&2
    exit 2
}
root=$(realpath "$(dirname "$0")/../..")
build=$(realpath -m "${CARGO_TARGET_DIR:-$root/target}")
tarballs=$build/tarballs program=
while [[ ${1:-} == -* ]]; do
    [ $# -ge 2 ] || usage
    case $1 in
        --tarballs) tarballs=$(realpath -m "$2") ;;
        --program) program=$(realpath -e "$2") ;;
        *) usage ;;
    esac
    shift 2
done
out=$(realpath -m "${1:-$build/alloy-image.tar}")
shift || true
for arch in "$@"; do
    [[ $arch == amd64 || $arch == arm64 ]] && [ -z "$program" ] || usage
done
case $(uname -m) in
    x86_64) own=amd64 ;;
    aarch64) own=arm64 ;;
    *) echo "the agent is packaged for x86_64 and aarch64, and this machine is $(uname -m)" >&2 && exit 1 ;;
esac

cd "$root"
cache="${ALLOY_CI_CACHE:-$HOME/.cache/alloy-ci}/image"
export CARGO_TARGET_DIR=$build CARGO_INCREMENTAL=0 PYTHONDONTWRITEBYTECODE=1
export SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 0)}"
# No path of this machine in the binaries.
export RUSTFLAGS="--remap-path-prefix=$PWD=/alloy --remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=/cargo"

# The next two functions set `binary`, its `target`, and the licences that it needs beside those of its crates (`further`).
build_for_this_machine() {
    target=$(rustc -vV | sed -n 's/^host: //p') binary=${program:-$build/dist/alloy} further=()
    if [ -z "$program" ]; then cargo build --locked --profile dist -p alloy-bin; fi
}

build_static() {
    local zigbuild=0.24.0
    if [ ! -x "$cache/$zigbuild/bin/cargo-zigbuild" ]; then
        python3 -m venv --clear "$cache/$zigbuild"
        "$cache/$zigbuild/bin/pip" install --quiet --disable-pip-version-check "cargo-zigbuild==$zigbuild" "ziglang==0.15.2"
    fi
    if [ "$arch" = amd64 ]; then target=x86_64-unknown-linux-musl; else target=aarch64-unknown-linux-musl; fi
    if ! rustup target list --installed | grep -qx "$target" && ! rustup target add "$target"; then
        echo "no standard library for $target: install it with rustup where the network allows, or name no architecture" >&2
        exit 1
    fi
    # zig names every feature of the processor it compiles for, and so forbids registers of 512 bits even in the functions of libdeflate
    # that ask for them and are called only where they exist.
    PATH="$cache/$zigbuild/bin:$PATH" CFLAGS_x86_64_unknown_linux_musl=-mevex512 cargo zigbuild --locked --profile dist -p alloy-bin --target "$target"
    local zig=("$cache/$zigbuild"/lib/python*/site-packages/ziglang)
    binary=$build/$target/dist/alloy
    further=("musl=$zig/lib/libc/musl/COPYRIGHT" "libunwind=$zig/lib/libunwind/LICENSE.TXT" "zig's compiler_rt=$zig/LICENSE")
}

for_tarballs=() for_images=() runs=
for arch in "${@:-$own}"; do
    # Kernels for arm64 have pages of up to 64 KiB, and an allocator that is made for less does not start there.
    if [ "$arch" = arm64 ]; then export JEMALLOC_SYS_WITH_LG_PAGE=16; else export JEMALLOC_SYS_WITH_LG_PAGE=12; fi
    if [ $# -eq 0 ]; then build_for_this_machine; else build_static; fi
    parts=$build/package/$arch
    mkdir -p "$parts"
    cargo metadata --locked --format-version 1 --filter-platform "$target" >"$parts/metadata.json"
    python3 charts/image/sbom.py "$parts/metadata.json" Cargo.lock >"$parts/sbom.spdx.json"
    python3 charts/image/licences.py "$parts/metadata.json" "${further[@]}" >"$parts/THIRD-PARTY-LICENSES"
    documents=$parts/sbom.spdx.json,$parts/THIRD-PARTY-LICENSES
    for_tarballs+=("$arch=$binary,$documents")
    for_images+=("$arch=$binary,$parts,$documents")
    if [ "$arch" = "$own" ]; then runs=$binary; fi
done

if [ -n "$runs" ]; then
    python3 charts/image/tarball.py "$tarballs" "$runs" "${for_tarballs[@]}"
else
    echo "no tarballs: their manual pages are made by a binary that runs here, so name $own, too" >&2
fi
for arch in "${@:-$own}"; do python3 charts/image/base.py "$build/package/$arch" "$arch"; done
mkdir -p "$(dirname "$out")"
python3 charts/image/oci.py "$out" "${for_images[@]}"
python3 charts/image/oci.py --minimal "${out%.tar}-minimal.tar" "${for_images[@]}"
