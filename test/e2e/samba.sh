#!/bin/bash
# samba.sh - prints a directory with root.tar, a Debian system with Samba that a test host can run in a chroot.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=image/cache.sh
. "$(dirname "$0")/image/cache.sh"
begin_image "samba-$(sha256sum <"$0" | cut -c1-16)"
debian bookworm "$root" --variant=essential --include=samba
printf 'secret\nsecret\n' | chroot "$root" smbpasswd -s -a root >&2
mkdir -p "$root/share" "$root/run/samba"
printf '%s\n' '[global]' 'load printers = no' '[share]' 'path = /share' 'read only = no' >"$root/etc/samba/smb.conf"
tar -C "$root" --exclude='*/python3*' --exclude='*/perl*' -cf "$out/root.tar" .
finish_image
