#!/bin/bash
# demo.sh [BUILD] - two hosts share a SAN, and a guest's lock moves between them: on stop and
# start, in live migrations, and when a host fails. Finally, the survivor of a power failure
# restarts the guest.
#
# The hook, virtlvmd and virtlvm are the real ones, from BUILD (default build). The fakes
# beside them stand in for libvirt with QEMU (test/fakevirt) and for LVM, lvmlockd and
# sanlock (test/san). Needs no root, and leaves nothing behind. Every step is checked: the
# exit code is 0 only if all checks pass. Run by `make demo`.
set -euo pipefail
shopt -s inherit_errexit
here=$(cd "$(dirname "$0")" && pwd)
build=$(cd "${1:-$here/../../build}" && pwd)
# shellcheck source=stage.sh
. "$here/stage.sh"
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

build_stage "$build"
cat <<END
Two hosts, kvm-a and kvm-b, share the volume group vg_san. The guest vm1 is defined on both;
its disk is the volume vg_san/vm1. Each step ends with the lock table from the SAN.

Real:       the libvirt hook, virtlvmd on each host, virtlvm
Simulated:  virsh and QEMU, the LVM and sanlock tools, the SAN, each host's watchdog
            and free memory: all in $work
            The daemons reach each other without ssh. A host counts as dead after 12 s.
END

headline "1. vm1 starts on kvm-a: its volume is activated exclusively there"
on kvm-a virsh start vm1
exits 0
prints "Domain 'vm1' started"
runs_on kvm-a

headline "2. kvm-b refuses to start the same guest and names the lock holder"
on kvm-b virsh start vm1
exits 1
prints "error: Failed to start domain 'vm1'"
prints "cannot start vm1: vg_san/vm1 is held exclusively by kvm-a, where it is used by guest vm1;"
on kvm-b virsh list
prints "vm1 shut off"
runs_on kvm-a

headline "3. An administrator inspects the guest and its lock"
on kvm-a virtlvm status
exits 0
prints "holds: 1 exclusive, 0 shared, 0 being released"
on kvm-a virtlvm guest list
exits 0
prints "vm1 running"
on kvm-b virtlvm volume list
exits 0
prints "kvm-a(ex)"
on kvm-b virtlvm lock show vg_san/vm1
exits 0
prints "yes yes guest vm1"
on kvm-b virtlvm lock transfer vg_san/vm1 --to-host kvm-b
exits 4
prints "vg_san/vm1 is used on kvm-a by guest vm1"
runs_on kvm-a

headline "4. virtlvmd on kvm-a is killed while the guest runs: the lock is kept"
kill_daemon kvm-a
on kvm-a virsh list
prints "vm1 running"
on kvm-b virsh start vm1
exits 1
prints "held exclusively by kvm-a;"
runs_on kvm-a

headline "5. virtlvmd restarts and recovers the guest and its lock"
restart_daemon kvm-a
on kvm-a virtlvm guest list
exits 0
prints "vm1 running"
runs_on kvm-a

headline "6. vm1 stops on kvm-a: the volume is released"
on kvm-a virsh destroy vm1
exits 0
prints "Domain 'vm1' destroyed"
on kvm-a virtlvm hooks
exits 0
prints "vm1 release end destroyed noted"
runs_on nobody

headline "7. vm1 can now start on kvm-b"
on kvm-b virsh start vm1
exits 0
prints "Domain 'vm1' started"
runs_on kvm-b

headline "8. vm1 migrates live to kvm-a: the lock is shared only during the migration"
on kvm-b virtlvm guest list
exits 0
prints "yes"
on kvm-b virsh migrate --live vm1 qemu+ssh://kvm-a/system
exits 0
prints "| begun vg_san/vm1: kvm-b ex"
prints "| migrate hook vg_san/vm1: kvm-a sh, kvm-b sh"
prints "| performing vg_san/vm1: kvm-a sh, kvm-b sh"
soon_runs_on kvm-a
soon_prints "vm1 from kvm-b to kvm-a: completed" on kvm-a virtlvm guest handoff vm1
prints "source kvm-b"
prints "exclusive"

headline "9. A migration to kvm-b is aborted: kvm-a regains the exclusive lock"
fault performing abort
on kvm-a virsh migrate --live vm1 qemu+ssh://kvm-b/system
exits 1
prints "operation aborted: migration out: canceled by client"
prints "| performing vg_san/vm1: kvm-a sh, kvm-b sh"
soon_runs_on kvm-a
soon_prints "vm1 from kvm-a to kvm-b: failed; the source holds the volumes exclusively again" on kvm-a virtlvm guest handoff vm1
prints "reverted"

headline "10. kvm-a loses power at the end of the next migration: vm1 keeps running on kvm-b"
fault switched crash kvm-a
on kvm-a virsh migrate --live vm1 qemu+ssh://kvm-b/system
exits 1
prints "| switched vg_san/vm1: kvm-a sh, kvm-b sh"
is_down kvm-a
lock_table
prints "vg_san/vm1 kvm-b sh live"
on kvm-b virsh list
prints "vm1 running"
soon 9 on kvm-b virtlvm status
prints "PENDING"
prints "vg_san/vm1 vm1 ex sh"

headline "11. After the leases of kvm-a expire, kvm-b acquires the exclusive lock"
soon_runs_on kvm-b
soon 0 on kvm-b virtlvm status

headline "12. vm1 stops on kvm-b"
on kvm-b virsh destroy vm1
exits 0
prints "Domain 'vm1' destroyed"
runs_on nobody

headline "13. kvm-a boots again, and vm1 starts there"
power_on kvm-a
on kvm-a virsh start vm1
exits 0
runs_on kvm-a

headline "14. vm1 is registered for automatic restart: its record is locked with its disk"
on kvm-a virtlvm guest register vm1
exits 0
record=vg_san/virtlvm-record-$uuid
on kvm-a virtlvm ha enable vm1
exits 0
soon_prints "vm1 running kvm-a yes protected" on kvm-b virtlvm guest list --cluster
soon_runs_on kvm-a

headline "15. kvm-a loses power: kvm-b waits for its leases to expire"
power_off kvm-a
on kvm-b virtlvm ha status
exits 0
prints_until_expiry kvm-a "vm1 unknown kvm-a waiting"
lock_table

headline "16. The leases expire, and kvm-b restarts vm1 by itself"
await_locks kvm-b
soon_prints "vm1 running kvm-b unprotected 0 1 of 5" on kvm-b virtlvm ha status # no other host is alive
soon_prints "restarted vm1, which last ran on kvm-a" on kvm-b virtlvm status
runs_on kvm-b

headline "17. kvm-a boots again: it leaves vm1 on kvm-b, and the alarm about it ends"
power_on kvm-a
soon_prints "no active alarms" on kvm-b virtlvm alarm list
soon_prints "vm1 running kvm-b protected" on kvm-b virtlvm ha status
runs_on kvm-b

stop_daemons
printf '\ndemo: all steps passed in %s s\n' "$SECONDS"
