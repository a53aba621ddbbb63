#!/bin/bash
# Prints the path of SeaweedFS, which serves the locked bucket of the scenario site_loss. Unless it is installed, this
# fetches it from conda-forge.
set -euo pipefail
command -v weed && exit
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/virtlvm-e2e-seaweedfs
if [ ! -x "$prefix/bin/weed" ]; then
    command -v micromamba >/dev/null || {
        echo "weed.sh: install SeaweedFS, or micromamba to fetch it" >&2
        exit 1
    }
    micromamba create -q -y -p "$prefix" -c conda-forge seaweedfs >&2
fi
echo "$prefix/bin/weed"
