#!/bin/bash
# Fails with installation instructions unless Go is at least the version in go.mod.
# usage: check-go.sh GO
set -euo pipefail

go=$1
repo=$(dirname "$0")/..
need=$(sed -n 's/^go //p' "$repo/go.mod")

# version DIRECTORY prints the version of the toolchain that Go selects there.
version() { (cd "$1" && "$go" version 2>/dev/null) | sed -nE 's/^go version (devel )?go([0-9.]+).*/\2/p'; }

if go=$(command -v "$go"); then
	go=$(realpath -s "$go")
	# Inside the module, Go 1.21 and later download the required toolchain if they are allowed to.
	have=$(version "$repo" || GOTOOLCHAIN=local version / || true)
	printf '%s\n' "$need" "$have" | sort -CV && exit
	problem="$go is version ${have:-unknown}"
else
	problem="$1 was not found"
fi
cat >&2 <<EOF
virtlvm requires Go $need or later, but $problem.
The golang packages of Debian 12 and 13 are too old. Download the Linux archive from
https://go.dev/dl/, then run:

    mkdir -p ~/sdk && tar -C ~/sdk -xzf go*.linux-*.tar.gz
    export PATH=~/sdk/go/bin:\$PATH

If a newer Go is already installed, run: make GO=/path/to/go
EOF
exit 1
