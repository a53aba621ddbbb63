#!/bin/bash
# debian-packages.sh SUITE PACKAGE... <STATUS - prints a tar archive with the .deb files that a test host needs to install
# some packages of a Debian suite or its backports. STATUS is that host's /var/lib/dpkg/status. With a leading "only:", a
# package comes without its dependencies, in the directory only.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=image/mirror.sh
. "$(dirname "$0")/image/mirror.sh"
suite=$1
shift
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
mkdir -p "$tmp"/{lists/partial,debs/partial,debs/only}
cat >"$tmp/status"
mirror=${MIRROR:-$(debian_mirror "$suite")}
printf "deb [arch=amd64] $mirror %s main\n" "$suite" "$suite-backports" >"$tmp/sources.list"

apt() {
    apt-get -qq -o Dir::Etc::SourceList="$tmp/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$tmp/lists" \
        -o Dir::State::status="$tmp/status" -o Dir::Cache="$tmp" -o Dir::Cache::Archives="$tmp/debs" -o Debug::NoLocking=1 \
        -o Acquire::Languages=none -o APT::Sandbox::User=root "$@" >&2
}

apt update
cd "$tmp/debs/only"
for package; do
    case $package in
    only:*) apt download "${package#only:}" ;;
    *) apt install --download-only --no-install-recommends "$package" ;;
    esac
done
tar -C "$tmp/debs" --exclude=partial -c .
