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

# equip_host HOST adds what the checks, the storage view and the commands for disk contents need.
equip_host() {
	local root=$work/san/hosts/$1 tool disk
	for tool in qemu-img qemu-io qemu-storage-daemon; do
		script "$root/bin/$tool" "SIMULATED_ROOT='$root'" "$work/bin/simulated -tool $(command -v "$tool")"
	done
	script "$root/bin/systemd-analyze" LC_ALL=C "$(command -v systemd-analyze)"
	# The limits are too low for a wrapper that is written in Go.
	cat >"$root/bin/prlimit" <<-END
		#!/bin/bash
		while [[ \$1 == -* ]]; do shift; done
		PATH='$root/bin' exec "\$@"
	END
	script "$root/bin/lsblk" LC_ALL=C "/bin/sh -c '/bin/cat $root/disks'"
	echo '{"blockdevices": [{"name": "/dev/vdb", "kname": "/dev/vdb", "type": "disk", "size": 68719476736}]}' >"$root/disks"
	disk=$root/sys/class/block/vdb/device
	mkdir -p "$disk" "$root/etc/lvm" "$root/dev" "$root/proc/net" "$root/sys/class/net/eth0/device"
	echo $$ >"$root/run/libvirtd.pid" # the daemon asks only a running libvirt for the load
	touch "$root/dev/urandom"
	echo naa.60014050000000000000000000000001 >"$disk/wwid"
	echo running >"$disk/state"
	printf 'MemTotal: 67108864 kB\nMemAvailable: 41943040 kB\n' >"$root/proc/meminfo"
	chmod +x "$root"/bin/*
}

virtlvm() { "$b/bin/virtlvm" "$@"; }

# add_guest NAME CPUS MEMORY HOST [OPTION...] creates a guest from the template, and starts it unless HOST is "-".
add_guest() {
	virtlvm guest create "$1" --image vg_san/linux --linked --size 3G --cpus "$2" --memory "$3" "${@:5}"
	[ "$4" = - ] || "$4/bin/virsh" start "$1"
}

populate() {
	mkdir "$work/backups"
	qemu-img create -f qcow2 "$work/linux.qcow2" 1G
	qemu-io -c 'write 0 4M' "$work/linux.qcow2"
	virtlvm volume import "$work/linux.qcow2" vg_san/linux --thin
	virtlvm volume template vg_san/linux
	"$a/bin/virsh" start vm1
	add_guest web 2 4G "$a" --ha
	add_guest db 8 16G "$b" --ha
	add_guest mail 2 4G "$a" --ha
	add_guest dns1 1 1G "$a"
	add_guest dns2 1 1G "$b"
	add_guest files 2 4G "$b" --ha
	add_guest git 4 8G "$a"
	add_guest wiki 1 2G "$b"
	add_guest metrics 2 4G "$a"
	add_guest staging 2 4G -
	add_guest test 1 2G -
	virtlvm ha enable dns1 --apart dns --priority 10
	virtlvm ha enable dns2 --apart dns --priority 10
	virtlvm snapshot create staging installed
	virtlvm snapshot create staging upgraded
	virtlvm snapshot create db before-upgrade
	# The first run must not fall into a test.
	virtlvm backup policy set daily --dir "$work/backups" --schedule "$(date -d '8 hours' +%H:00)" --keep-daily 7 --keep-weekly 4 --except test,vm1
	for guest in db web mail files git wiki staging db db; do
		virtlvm backup create "$guest" --to-dir "$work/backups"
	done
}

virtlvmd=simulated expiry=30s life=8760h equip=equip_host
build_stage "$(cd "$1" && pwd)"
unset FAKEVIRT_STEP
a=$work/san/hosts/kvm-a b=$work/san/hosts/kvm-b
echo "Creating guests, snapshots and backups..."
populate >"$work/out" 2>&1 & # unlike a condition, a job stops at the first error
wait $! || fail "cannot create the guests: $(tail -n 5 "$work/out")"

cat <<END
Two simulated hosts are running in $work
Their guests have disks but no console. Block jobs of running guests and changes of LUNs are not simulated.

In another terminal, migrate a guest or cut a host's power:

    $a/bin/virsh migrate --live web qemu+ssh://kvm-b/system
    $work/power-off kvm-a

Press Ctrl-C to stop. The page of kvm-b needs no login, so keep its address private:

END
"$here/cockpit.sh" "$b/run" "$2" &
disown "${daemon[@]}" # bash would report a power cut; they still end with this script
wait $!
