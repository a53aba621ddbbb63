#!/bin/bash
# new-package.sh DIR - builds the packages of this tree as DIR/new.deb and DIR/new.rpm.
set -euo pipefail
mkdir -p "$1"
dir=$(realpath "$1")
log=$(make -C "$(dirname "$0")/../.." --no-print-directory packages BUILD="$dir/build" LINTIAN=true 2>&1) || {
    echo "$log" >&2
    exit 1
}
mv "$dir"/build/packages/*.deb "$dir/new.deb"
mv "$dir"/build/packages/*.rpm "$dir/new.rpm"
rm -rf "$dir/build"
