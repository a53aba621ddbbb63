#!/bin/bash
# conda.sh PACKAGE PROGRAM - prints the path of a program that Debian 12 lacks. Unless it is installed, this fetches its
# package from conda-forge.
set -euo pipefail
command -v "$2" && exit
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/virtlvm-e2e-$1
if [ ! -x "$prefix/bin/$2" ]; then
    command -v micromamba >/dev/null || {
        echo "conda.sh: install $1, or micromamba to fetch it" >&2
        exit 1
    }
    micromamba create -q -y -p "$prefix" -c conda-forge "$1" >&2
fi
echo "$prefix/bin/$2"
