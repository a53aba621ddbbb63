#!/bin/bash
# build.sh IMAGE - compiles the SELinux policy of a host image with el9.cil and virtlvm's module, and prints the directory of the file policy.
# An emulated host would take many minutes. The result is cached like an image.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source-path=SCRIPTDIR source=../image/cache.sh
. "$here/../image/cache.sh"

modules=("$here/el9.cil" "$here/../../../packaging/selinux/virtlvm.cil")
hash=$(cat "$here/build.sh" "${modules[@]}" "$1/packages.txt" | sha256sum | cut -c1-16)
begin_image "selinux-$hash"

mkdir "$root" "$tmp"/{lower,upper,work} "$tmp/upper/modules"
cp "${modules[@]}" "$tmp/upper/modules"
cat >"$tmp/upper/compile" <<'C'
set -e
cd /modules
semodule --noreload --priority 100 --cil --extract base
sed -i 's/(typetransition init_t bin_t process initrc_t)/(typetransition init_t bin_t process unconfined_t)/' base.cil
semodule --noreload --install ./*.cil
C
say "compiling the policy"
# shellcheck disable=SC2016 # expanded by the inner shell
unshare --mount sh -ec 'cd "$1"
    flock "$0" mount -o ro,noload,loop "$0/base.ext4" lower
    mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay root
    chroot root sh /compile' "$1" "$tmp" >&2 9>&-
cp "$tmp"/upper/etc/selinux/default/policy/policy.* "$out/policy"
finish_image
