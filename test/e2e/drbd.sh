#!/bin/bash
# drbd.sh - prints a directory with drbd.tar, the programs that configure the kernel's DRBD 8.4 on a test host.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=image/cache.sh
. "$(dirname "$0")/image/cache.sh"
begin_image "drbd-$(sha256sum <"$0" | cut -c1-16)"
debian bookworm "$root" --variant=extract --include=drbd-utils
tar -cf "$out/drbd.tar" -C "$root/lib/drbd" drbdsetup-84 -C "$root/sbin" drbdmeta
finish_image
