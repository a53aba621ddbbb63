#!/bin/bash
# ceph.sh - prints a directory with root.tar, the files of Ceph's daemons and tools, which a test host can run in a chroot.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=image/cache.sh
. "$(dirname "$0")/image/cache.sh"
begin_image "ceph-$(sha256sum <"$0" | cut -c1-16)"
debian bookworm "$root" --variant=extract --include=ceph-mon,ceph-osd,ceph-common
tar -C "$root" --exclude=./usr/share --exclude=./var/cache --exclude=./dev --exclude='*/perl*' --exclude='*/denc' \
    --exclude='*radosgw*' --exclude='*rgw-*' --exclude='*-tool' -cf "$out/root.tar" .
finish_image
