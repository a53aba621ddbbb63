#!/bin/bash
# Installs missing Debian packages. Without root or apt-get, lists them and fails.
# usage: need.sh WHAT:PACKAGE...     WHAT is a program, a shared library or an absolute path
set -euo pipefail

missing=()
for pair in "$@"; do
	what=${pair%%:*}
	case $what in
	*.so.*) [[ $(/sbin/ldconfig -p) == *"$what "* ]] || missing+=("${pair#*:}") ;;
	/*) [ -e "$what" ] || missing+=("${pair#*:}") ;;
	*) command -v "$what" >/dev/null || missing+=("${pair#*:}") ;;
	esac
done
[ "${#missing[@]}" -gt 0 ] || exit 0

if [ "$(id -u)" -ne 0 ] || ! command -v apt-get >/dev/null; then
	echo "required packages are not installed; run as root: apt-get install ${missing[*]}" >&2
	exit 1
fi
echo "installing ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
apt-get update -q
apt-get install -qy --no-install-recommends "${missing[@]}"
