#!/bin/bash
# Prints the path of a program. If it is not installed, unpacks its Debian package into DIR, because installing the
# package would start a network service.
# usage: unpack.sh DIR PROGRAM PACKAGE...     the first PACKAGE that the distribution has is used
set -euo pipefail

dir=$(realpath -m "$1") program=$2
shift 2
locate() { PATH=$PATH:/usr/lib/cockpit:/usr/libexec:$dir/usr/bin:$dir/usr/lib/cockpit command -v "$program"; }

locate && exit
mkdir -p "$dir"
[ "$(id -u)" -ne 0 ] || apt-get update -qq >&2
for package; do
	if (cd "$dir" && apt-get download -qq "$package" 2>/dev/null); then
		dpkg-deb -x "$dir/$package"_*.deb "$dir"
		rm "$dir/$package"_*.deb
		locate && exit
	fi
done
echo "$program is not installed and cannot be downloaded; run 'apt-get update', or install one of: $*" >&2
exit 1
