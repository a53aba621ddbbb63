#!/bin/bash
# cockpit.sh IMAGE - prints a directory with the Debian packages that a host with that image lacks for Cockpit.
# The result is cached like an image. Environment: SUITE, MIRROR.
set -euo pipefail
SUITE=${SUITE:-trixie}
# shellcheck source-path=SCRIPTDIR source=image/cache.sh
. "$(dirname "$0")/image/cache.sh"
begin_image "cockpit-$(cat "$0" "$1/packages.txt" | sha256sum | cut -c1-16)" debugfs:e2fsprogs

MIRROR=${MIRROR:-$(debian_mirror "$SUITE")}
mkdir -p "$tmp"/{lists,archives}/partial
debugfs -R 'cat /var/lib/dpkg/status' "$1/base.ext4" >"$tmp/status" 2>/dev/null
echo "deb [arch=amd64 signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $MIRROR $SUITE main" >"$tmp/sources.list"
apt=(apt-get -qq -o "Dir::Etc::SourceList=$tmp/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::Cache=$tmp"
    -o "Dir::State=$tmp" -o "Dir::State::status=$tmp/status")
"${apt[@]}" update >&2
"${apt[@]}" install --download-only --no-install-recommends cockpit-ws cockpit-bridge cockpit-system >&2
mv "$tmp"/archives/*.deb "$out"
finish_image
