#!/bin/bash
# Prints the path of the .deb of the release that the package suite upgrades from: the commit E2E_OLD, or the latest.
# With the argument "provider", it prints that of the release's provider for OpenTofu instead.
# It is built from the git history once and cached under XDG_CACHE_HOME.
set -euo pipefail
commit=${E2E_OLD:-d95dcc59}
version=0.0.1 # older than every other build; the scenarios recognize the package by it
repo=$(cd "$(dirname "$0")/../.." && pwd)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/virtlvm-e2e
file=$cache/virtlvm-$commit.deb target=packages product='packages/*.deb'
if [ "${1:-}" = provider ]; then
    file=$cache/provider-$commit target=provider product=terraform-provider-virtlvm
fi

mkdir -p "$cache"
exec 9>"$file.lock"
flock 9 # simultaneous runs build it once
if [ ! -s "$file" ]; then
    git -C "$repo" cat-file -e "$commit^{commit}" 2>/dev/null || {
        echo "e2e: cannot build the old release: commit ${commit:0:7} is not in the git history of $repo;" \
            "in a shallow clone, run 'git fetch --unshallow'" >&2
        exit 1
    }
    echo "e2e: building the $target of ${commit:0:7}" >&2
    source=$(mktemp -d "$cache/source.XXXXXX")
    trap 'rm -rf "$source"' EXIT
    git -C "$repo" archive "$commit" | tar -x -C "$source"
    make -s -C "$source" "$target" BUILD=build LINTIAN=true VERSION=$version COMMIT="${commit:0:12}" >&2
    # shellcheck disable=SC2086 # a pattern
    mv "$source"/build/$product "$file"
fi
echo "$file"
