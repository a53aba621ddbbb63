#!/bin/bash
# build.sh IMAGE - builds libvirt's modular daemons for a host image, and prints their directory.
#
#   root/    the daemons, their units and their configuration, to be copied over the image
#
# Debian discards these programs, so they are built from its source package. They link with the image's libvirt and load
# its drivers, which must therefore have the same version. The result is cached like an image. Environment: SUITE, MIRROR.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
SUITE=${SUITE:-trixie}
# shellcheck source-path=SCRIPTDIR source=../image/cache.sh
. "$here/../image/cache.sh"

version=$(awk '$1 == "libvirt0" { print $2 }' "$1/packages.txt")
hash=$({ cat "$here"/*.sh && echo "$version"; } | sha256sum | cut -c1-16)
begin_image "modular-$hash"

MIRROR=${MIRROR:-$(debian_mirror "$SUITE")}
tools=(dpkg-dev gcc libc6-dev meson pkgconf python3 python3-docutils gettext xsltproc libxml2-utils xz-utils)
libraries=(libglib2.0-dev libgnutls28-dev libxml2-dev libjson-c-dev libtirpc-dev libnl-3-dev libnl-route-3-dev)
cat >"$tmp/fetch" <<'F'
set -e
export APT_CONFIG="${MMDEBSTRAP_APT_CONFIG:-$APT_CONFIG}"
mkdir "$1/src" && cd "$1/src"
apt-get source -qq --download-only "libvirt=$2"
F
bootstrap "$SUITE" "${tools[*]} ${libraries[*]}" --setup-hook="echo 'deb-src $MIRROR $SUITE main' >>\"\$1/etc/apt/sources.list\"" \
    --customize-hook="sh $tmp/fetch \"\$1\" $version"

say "compiling libvirt $version"
install "$here/compile.sh" "$root/src/"
# shellcheck disable=SC2016 # expanded by the inner shell
unshare --mount sh -c 'mount --rbind /dev "$0/dev" && chroot "$0" /src/compile.sh' "$root" >"$tmp/log" 2>&1 9>&- || {
    tail -30 "$tmp/log" >&2
    die "libvirt does not compile"
}
mv "$root/out" "$out/root"
finish_image
