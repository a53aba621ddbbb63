#!/bin/bash
# web.sh BUILD PORT - serves the Cockpit page for the two simulated hosts of demo.sh until it is interrupted.
# Run by `make demo-web` and `make test-web`.
set -euo pipefail
shopt -s inherit_errexit
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=stage.sh
. "$here/stage.sh"
trap clean_up EXIT
trap 'exit 130' INT TERM HUP

virtlvmd=simulated expiry=30s
build_stage "$(cd "$1" && pwd)"
unset FAKEVIRT_STEP
a=$work/san/hosts/kvm-a b=$work/san/hosts/kvm-b

# add_guest NAME GIB HOST defines a guest like vm1 on both hosts, and starts it.
add_guest() {
	"$work/bin/sanfake" lv "vg_san/$1" linear "$(($2 * 1024))"
	sed -e "s/vm1/$1/" -e "s/$uuid/$(</proc/sys/kernel/random/uuid)/" "$a/vm1.xml" >"$work/guest.xml"
	"$a/bin/virsh" define "$work/guest.xml"
	"$b/bin/virsh" define "$work/guest.xml"
	"$3/bin/virsh" start "$1"
}
{
	add_guest web 1 "$a"
	add_guest db 1 "$b"
	"$a/bin/virsh" start vm1
	"$a/bin/virtlvm" guest register vm1
	"$a/bin/virtlvm" ha enable vm1
} >"$work/out" 2>&1 || fail "cannot create the guests: $(<"$work/out")"

cat <<END
Two simulated hosts are running in $work
They have no disk contents, so thin volumes, snapshots and backups do not work here.

In another terminal, migrate a guest or cut a host's power:

    $a/bin/virsh migrate --live web qemu+ssh://kvm-b/system
    $work/power-off kvm-a

Press Ctrl-C to stop. The page of kvm-b needs no login, so keep its address private:

END
"$here/cockpit.sh" "$b/run" "$2" &
disown "${daemon[@]}" # bash would report a power cut; they still end with this script
wait $!
