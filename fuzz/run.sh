#!/usr/bin/env bash
# Fuzzes the targets in fuzz_targets whose names begin with a PREFIX, or all, for so many seconds each (60). It compiles only
# what they need. Up to three targets run at the same time, and more than that two at a time:
#
#     fuzz/run.sh [SECONDS] [PREFIX...]
#     fuzz/run.sh repeat [PREFIX...]
#
# `repeat` tries the seeds, and the same 5,000 inputs each time, or as many as fit into 20 seconds: a check of a change must not
# depend on chance.
#
# Stable Rust is enough: the coverage passes are in every compiler, and libfuzzer-sys brings libFuzzer. What a target finds is
# left in fuzz/artifacts, what it learns in fuzz/corpus; seeds are only read.
set -euo pipefail
cd "$(dirname "$0")"

seconds=60
if [[ ${1:-} =~ ^([0-9]+|repeat)$ ]]; then seconds=$1 && shift; fi
limit=-max_total_time=$seconds
learned=$PWD/corpus
targets=() build=(--no-default-features)
for prefix in "${@:-}"; do
    for file in "fuzz_targets/$prefix"*.rs; do
        if [ ! -e "$file" ]; then
            echo "no target begins with \"$prefix\". The targets are:" $(basename -s .rs fuzz_targets/*.rs) >&2
            exit 2
        fi
        target=$(basename "$file" .rs)
        if [[ " ${targets[*]:-} " == *" $target "* ]]; then continue; fi
        targets+=("$target") build+=(--bin "$target")
        case $target in
            wal_*) ;;
            cluster_*) build+=(--features cluster) ;;
            *) build+=(--features agent) ;;
        esac
    done
done

host=$(rustc -vV | sed -n 's/^host: //p')
# A folder of its own: the flags differ from everybody else's. With --target they do not reach build scripts.
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}/fuzz"
if [ "$seconds" = repeat ]; then
    limit="-seed=1 -runs=5000 -max_total_time=20"
    # What earlier runs have learned would change the inputs.
    learned=$CARGO_TARGET_DIR/learned
    rm -rf "$learned"
    # So few inputs do not need fast code, which takes long to build. The inputs of the WAL's targets are long.
    export CARGO_PROFILE_RELEASE_OPT_LEVEL=0
    build+=(--config profile.release.package.alloy-wal.opt-level=1 --config profile.release.package.crc32fast.opt-level=1)
fi
if ! command -v "${CXX:-c++}" >/dev/null; then
    echo "libFuzzer needs a C++ compiler: install one, such as g++, or set CXX" >&2
    exit 2
fi
coverage="-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4"
coverage+=" -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table"
coverage+=" -Cllvm-args=-sanitizer-coverage-trace-compares"
RUSTFLAGS="--cfg fuzzing $coverage -Cdebug-assertions -Coverflow-checks -Ccodegen-units=1" \
    cargo build --release --quiet --target "$host" "${build[@]}"
echo "compiled after $SECONDS s, fuzzing ${targets[*]}"

# fuzz TARGET: prints one line if nothing is found, else what was.
fuzz() {
    local target=$1 log="$CARGO_TARGET_DIR/$1.log"
    local folders=("$learned/$target")
    mkdir -p "$learned/$target" "artifacts/$target"
    if [ -d "seeds/$target" ]; then folders+=("seeds/$target"); fi
    if "$CARGO_TARGET_DIR/$host/release/$target" $limit -timeout=10 -rss_limit_mb=2048 \
        -artifact_prefix="artifacts/$target/" "${folders[@]}" >"$log" 2>&1; then
        printf '%-20s %s\n' "$target" "$(grep '^Done' "$log")"
    else
        tail -n 40 "$log"
        printf '%-20s FAILED: the input is in fuzz/artifacts/%s\n' "$target" "$target"
        return 1
    fi
}
export -f fuzz
export host learned limit
printf '%s\n' "${targets[@]}" | xargs -P "$((${#targets[@]} <= 3 ? 3 : 2))" -I{} bash -c 'fuzz {}'
if [ "$seconds" != repeat ]; then
    echo "Nothing was found in $seconds s. A longer run continues from fuzz/corpus and tries longer inputs: fuzz/run.sh $((seconds * 10))${*:+ $*}"
fi
