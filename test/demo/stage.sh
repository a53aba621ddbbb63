# shellcheck shell=bash
# Support for demo.sh and web.sh: two hosts on a fake SAN in a directory of their own, commands on them,
# assertions and cleanup. Sourced, not run.

hosts=(kvm-a kvm-b)
work=       # the directory; empty until it is created
code=0      # exit code of the last command
output=     # and what it printed
scene=start # for messages
width=92    # columns of long lines, without the indent
record=     # the volume of vm1's record, once it is registered
uuid=5f0c7b8e-3f0e-4a52-9c0b-2f6d1a7e9b41
virtlvmd=virtlvmd # the daemon's program
expiry=12s        # sanlock would need more than a minute to declare a host dead
life=1h           # of a guest that nobody ends
equip=:           # a function that completes a host before its daemon starts
declare -A daemon=()

# build_stage BUILD creates the hosts with the programs in BUILD and starts their daemons.
build_stage() {
	# Short, and under /tmp: a socket's path has 107 bytes at most.
	work=$(mktemp -d /tmp/virtlvm-demo.XXXXXX)
	mkdir "$work/bin"
	# Copies, so that a concurrent build cannot replace a running program.
	flock "$1/.demo.lock" cp "$1"/{virtlvm,"$virtlvmd",hook/qemu,sanfake,fakevirt} "$work/bin/"
	"$work/bin/sanfake" init -expiry "$expiry" "$work/san" "${hosts[@]}"
	"$work/bin/sanfake" install "$work/tools"
	export SAN_DIR=$work/san
	mkdir "$work/peers"
	export FAKEVIRT_STEP=$work/step
	local host lv
	write_power_off
	write_step
	for lv in vm1 vm2; do
		"$work/bin/sanfake" lv "vg_san/$lv" linear 64
	done
	for host in "${hosts[@]}"; do
		build_host "$host"
		"$equip" "$host"
	done
	"$work/san/hosts/kvm-a/bin/vgchange" --setautoactivation n vg_san >/dev/null # as 'virtlvm setup' does
	for host in "${hosts[@]}"; do
		start_daemon "$host"
	done
}

# build_host HOST fills the host's directory, which is a minimal root file system.
build_host() {
	local host=$1 root=$work/san/hosts/$1 tool other virsh
	mkdir -p "$root"/{bin,run,state,etc/libvirt/hooks}
	build_kernel "$root"
	build_services "$root"
	enable_gate "$root"
	cp "$work/bin/qemu" "$root/etc/libvirt/hooks/qemu"
	cat >"$root/virtlvm.toml" <<-END
		[paths]
		root = "$root"
		state_dir = "$root/state"
		run_dir = "$root/run"
		libvirt_run = "$root/run/libvirt/qemu"
		definitions = "$root/etc/libvirt/qemu"
		managed_save = "$root/var/lib/libvirt/qemu/save"
		pool_dirs = []
		proc = "$root/proc"
		sys = "$root/sys"
		dev = "$root/dev"
		tools = ["$root/bin"]
		break_glass = "$root/etc/break-glass"
		socket_group = ""
		[peers]
		discover = false
		ssh_dir = "$root/etc/ssh"
	END
	# Hosts reach each other by ssh; here they share a machine.
	{
		printf 'hosts = {'
		for other in "${hosts[@]}"; do
			[ "$other" = "$host" ] || printf ' %s = "unix://%s"' "$other" "$work/san/hosts/$other/run/peer.sock"
		done
		printf ' }\n'
	} >>"$root/virtlvm.toml"
	# virtlvmd does not pass its environment to the tools.
	for tool in "$work"/tools/*; do
		script "$root/bin/${tool##*/}" "SAN_DIR='$SAN_DIR' SAN_HOST='$host'" "$tool"
	done
	virsh=(
		FAKEVIRT_DIR="$root" FAKEVIRT_HOST="$host" FAKEVIRT_HOOK="$root/etc/libvirt/hooks/qemu" FAKEVIRT_PEERS="$work/peers"
		FAKEVIRT_LIFE="$life"
		VIRTLVM_HOOK_SOCKET="$root/run/virtlvm.sock" VIRTLVM_HOOK_SPOOL="$root/state/spool"
		VIRTLVM_HOOK_SETTINGS="$root/run/hook.json" VIRTLVM_HOOK_BREAK_GLASS="$root/etc/break-glass"
	)
	script "$root/bin/virsh" "${virsh[*]}" "$work/bin/fakevirt"
	printf '%s\n' "${virsh[@]}" >"$work/peers/$host" # for the virsh of the other hosts
	script "$root/bin/virtlvm" "VIRTLVM_SOCKET='$root/run/virtlvm.sock'" "$work/bin/virtlvm"
	chmod +x "$root"/bin/*
	cat >"$root/vm1.xml" <<-END
		<domain type='qemu'>
		  <name>vm1</name>
		  <uuid>$uuid</uuid>
		  <memory unit='MiB'>48</memory>
		  <vcpu>1</vcpu>
		  <os><type arch='x86_64' machine='pc'>hvm</type></os>
		  <devices>
		    <disk type='block' device='disk'>
		      <driver name='qemu' type='raw' cache='none'/>
		      <source dev='/dev/vg_san/vm1'/>
		      <target dev='vda' bus='virtio'/>
		    </disk>
		  </devices>
		</domain>
	END
	"$root/bin/virsh" define "$root/vm1.xml" >/dev/null
	# libvirt's socket. The server keeps no state, so it can outlast a power failure.
	setpriv --pdeathsig KILL "$root/bin/virsh" serve >>"$work/$host.log" 2>&1 &
}

# build_kernel ROOT simulates what virtlvmd reads in /proc and /sys: free memory, the bridge of the network default, and a wdmd
# that has a watchdog open. fakevirt adds the QEMU processes.
build_kernel() {
	mkdir -p "$1"/{proc/1/fd,proc/sys/fs,sys/class/net/ovs0,sys/class/watchdog/watchdog-simulated}
	ln -s /proc/sys/kernel "$1/proc/sys/kernel" # the boot ID must be the one that the hook reads
	echo 1048576 >"$1/proc/sys/fs/aio-max-nr"   # as the package sets it
	echo 'MemAvailable: 1048576 kB' >"$1/proc/meminfo"
	echo wdmd >"$1/proc/1/comm"
	echo '1 (wdmd) S' >"$1/proc/1/stat"
	ln -s /dev/watchdog-simulated "$1/proc/1/fd/3" # only the link is read
}

# build_services ROOT simulates the installed programs and running units that the daemon's checks look for.
# The daemons reach each other through sockets, so none of them runs ssh.
build_services() {
	script "$1/bin/ssh" LC_ALL=C /bin/false
	script "$1/bin/lvmlockd" LC_ALL=C /bin/false
	script "$1/bin/systemctl" LC_ALL=C "/bin/sh -c '/bin/cat $1/units'"
	printf 'Id=%s\nLoadState=loaded\nActiveState=active\n\n' {virtlvmd,lvmlockd,sanlock}.service libvirtd.socket >"$1/units"
}

# enable_gate ROOT writes what 'virtlvm setup' would. fakevirt then asks the gate, and serves its socket.
enable_gate() {
	mkdir -p "$1"/{etc/systemd/system/virtlockd.service.d,usr/lib/libvirt/lock-driver,run/libvirt}
	echo 'lock_manager = "lockd"' >"$1/etc/libvirt/qemu.conf"
	touch "$1"/{etc/systemd/system/virtlockd.service.d/50-virtlvm-gate.conf,usr/lib/libvirt/lock-driver/lockd.so}
}

# script FILE ENVIRONMENT PROGRAM writes a script that runs the program with the environment.
script() {
	printf '#!/bin/sh\nexport %s\nexec %s "$@"\n' "${2//$'\n'/ }" "$3" >"$1"
}

# write_power_off creates the script that cuts the power of the host in its argument.
write_power_off() {
	cat >"$work/power-off" <<-END
		#!/bin/bash
		host=\$1
		root=$work/san/hosts/\$host
		daemon=\$(<"$work/\$host.pid")
		kill -9 "\$daemon"
		# Wait until the demo has reaped it; bash is silent about that only while it waits for a command.
		for ((tries = 0; tries < 100; tries++)); do
			[ -e "/proc/\$daemon" ] || break
			sleep 0.05
		done
		sed -n "s/^<domstatus .* pid='\([0-9]*\)'.*/\1/p" "\$root"/run/libvirt/qemu/*.xml 2>/dev/null | xargs -r kill -9
		SAN_DIR='$SAN_DIR' SAN_HOST=\$host '$work/bin/sanfake' crash
		rm -rf "\$root/run/libvirt/qemu" "\$root/run/gate"
	END
	chmod +x "$work/power-off"
}

# write_step creates the script that virsh runs after each step of a migration: it shows who has locked
# vm1, and injects the failure in the file `fault`: STEP abort, or STEP crash HOST.
write_step() {
	cat >"$work/step" <<-END
		#!/bin/bash
		[ "\$1" != "done" ] || exit 0 # the table follows
		holders=\$('$work/bin/sanfake' locks | sed -n 's|^vg_san/vm1 *\\([^ ]*\\) *\\([^ ]*\\) .*|\\1 \\2|p' | paste -sd,)
		printf '    | %-14s vg_san/vm1: %s\n' "\$1" "\${holders//,/, }"
		read -r step what host 2>/dev/null <'$work/fault' || exit 0
		[ "\$step" = "\$1" ] || exit 0
		case \$what in
		abort) exit 1 ;;
		crash)
			'$work/power-off' "\$host"
			exit 2
			;;
		esac
	END
	chmod +x "$work/step"
	: >"$work/fault"
}

# start_daemon HOST starts virtlvmd and waits until it is healthy. It ends with this script
# even where that is killed.
start_daemon() {
	local host=$1 root=$work/san/hosts/$1 tries
	VIRTLVM_HOST_NAME=$host setpriv --pdeathsig KILL \
		"$work/bin/$virtlvmd" -config "$root/virtlvm.toml" >>"$work/$host.log" 2>&1 &
	daemon[$host]=$!
	echo $! >"$work/$host.pid"
	for ((tries = 0; tries < 100; tries++)); do
		! timeout 5 "$root/bin/virtlvm" status >"$work/out" 2>&1 || return 0
		kill -0 "${daemon[$host]}" 2>/dev/null || break
		sleep 0.1
	done
	fail "virtlvmd on $host is not healthy: $(<"$work/out")"
}

# headline TEXT begins a scene.
headline() {
	scene=$1
	printf '\n== %s\n' "$scene"
}

# on HOST COMMAND... runs a command on a host and shows it as typed and what it prints.
on() {
	local host=$1
	shift
	printf '\n%s# %s\n' "$host" "$*"
	# In the background, so that a signal to this script does not wait for it.
	timeout 40 "$work/san/hosts/$host/bin/$1" "${@:2}" >"$work/out" 2>&1 &
	code=0
	wait $! 2>/dev/null || code=$? # bash would report a killed daemon
	output=$(<"$work/out")
	[ -z "$output" ] || fold -s -w "$width" <<<"$output" | sed 's/ *$//'
}

# soon CODE on HOST COMMAND... is `on` once the command exits with CODE, which may take a
# moment.
soon() {
	local want=$1
	shift
	after ends_with "$want" "$@"
	exits "$want"
}

# soon_prints TEXT on HOST COMMAND... is `on` once the command prints that. A lock is on the
# SAN before the daemon that took it has recorded it in its database.
soon_prints() {
	local want=$1
	shift
	after has_printed "$want" "$@"
	exits 0
	prints "$want"
}

# after CHECK WANT on HOST COMMAND... retries the command silently until the check holds or
# at least a minute has passed; then it is shown.
after() {
	local check=$1 want=$2 host=$4 tries
	shift 4
	for ((tries = 0; tries < 600; tries++)); do
		code=0
		timeout 40 "$work/san/hosts/$host/bin/$1" "${@:2}" >"$work/out" 2>&1 || code=$?
		output=$(<"$work/out")
		! "$check" "$want" || break
		sleep 0.1
	done
	on "$host" "$@"
}

ends_with() { [ "$code" = "$1" ]; }

# exits CODE checks how the last command ended.
exits() {
	[ "$code" = "$1" ] || fail "exit code $1 was expected, not $code"
}

# prints TEXT checks what the last command printed.
prints() {
	has_printed "$1" || fail "'$1' was expected in the output"
}

# has_printed TEXT tests whether the last command printed TEXT, ignoring differences in white space.
has_printed() {
	local words
	read -r -d '' -a words <<<"$output" || true # 1: there was no NUL
	[[ ${words[*]} == *"$1"* ]]
}

# runs_on HOST shows the lock table and checks that vm1 and its volume are on that host and
# on no other; nobody: on none.
runs_on() {
	local want='(no volume is locked)' host root pid
	lock_table
	[ "$1" = nobody ] || want=$(locks_of "$1")
	[ "$(sed -e 1d -e 's/  */ /g' <<<"$output")" = "$want" ] || fail "the lock table was expected to be: $want"
	for host in "${hosts[@]}"; do
		root=$work/san/hosts/$host
		if [ "$host" = "$1" ]; then
			pid=$(sed -n "s/^<domstatus .* pid='\([0-9]*\)'.*/\1/p" "$root/run/libvirt/qemu/vm1.xml")
			kill -0 "$pid" || fail "QEMU of vm1 was expected to run on $host"
			[ -e "$root/dev/vg_san/vm1" ] || fail "vg_san/vm1 was expected to be active on $host"
		else
			[ ! -e "$root/run/libvirt/qemu/vm1.xml" ] || fail "vm1 was expected not to run on $host"
			[ ! -e "$root/dev/vg_san/vm1" ] || fail "vg_san/vm1 was expected not to be active on $host"
		fi
	done
}

# locks_of HOST prints the rows of the lock table while vm1 runs on that host.
locks_of() {
	echo "vg_san/vm1 $1 ex live"
	[ -z "$record" ] || echo "$record $1 ex live"
}

# soon_runs_on HOST is runs_on after waiting for the lock to move.
soon_runs_on() {
	await_locks "$1"
	runs_on "$1"
}

# await_locks HOST waits, for two minutes or more, until only that host has locked vm1.
await_locks() {
	local tries want
	want=$(locks_of "$1")
	for ((tries = 0; tries < 600; tries++)); do
		[ "$("$work/bin/sanfake" locks | sed -e 1d -e 's/  */ /g')" != "$want" ] || break
		sleep 0.2
	done
}

# prints_until_expiry HOST TEXT is `prints` for what holds only while the failed host has its
# leases. On a slow machine, they can expire before the command has run.
prints_until_expiry() {
	has_printed "$2" || ! grep -qE " $1 +(ex|sh) +(live|fail)$" <<<"$("$work/bin/sanfake" locks)" || prints "$2"
}

# fault WORDS injects a failure into subsequent migrations, see write_step.
fault() {
	echo "$*" >"$work/fault"
}

# is_down HOST records that a host has lost power.
is_down() {
	local pid=${daemon[$1]}
	unset "daemon[$1]"
	! wait "$pid" 2>/dev/null || fail "virtlvmd on $1 was expected to be dead"
}

# power_off HOST cuts the power of the host on which vm1 runs.
power_off() {
	printf '\n(%s loses power)\n' "$1"
	{ "$work/power-off" "$1" & wait $!; } 2>/dev/null || fail "$1 could not be powered off"
	is_down "$1"
}

# power_on HOST boots a host that is down.
power_on() {
	printf '\n(%s boots)\n' "$1"
	mkdir -p "$work/san/hosts/$1/run/libvirt/qemu"
	SAN_HOST=$1 "$work/bin/sanfake" reboot
	SAN_HOST=$1 "$work/bin/sanfake" lockstart vg_san
	start_daemon "$1"
}

# lock_table shows the lock table as it is at this moment.
lock_table() {
	output=$("$work/bin/sanfake" locks) || fail "the lock table cannot be read"
	echo
	fold -s -w "$width" <<<"$output" | sed 's/^/    | /'
}

# kill_daemon HOST simulates a crash of virtlvmd.
kill_daemon() {
	local pid=${daemon[$1]}
	printf '\n%s# kill -9 %s    # virtlvmd\n' "$1" "$pid"
	unset "daemon[$1]"
	{ kill -9 "$pid" && ! wait "$pid"; } 2>/dev/null || fail "virtlvmd could not be killed"
}

# restart_daemon HOST is start_daemon with visible output.
restart_daemon() {
	printf '\n%s# virtlvmd &\n' "$1"
	start_daemon "$1"
}

# stop_daemons ends them as systemd does.
stop_daemons() {
	local host status
	for host in "${!daemon[@]}"; do
		kill -TERM "${daemon[$host]}"
		status=0
		wait "${daemon[$host]}" || status=$?
		unset "daemon[$host]"
		[ "$status" = 0 ] || fail "virtlvmd on $host ended with exit code $status"
	done
}

# fail TEXT ends the demo with an error.
fail() {
	local host
	printf '\ndemo: FAILED at "%s":\n%s\n' "$scene" "$1" >&2
	for host in "${hosts[@]}"; do
		[ ! -s "$work/$host.log" ] || printf '\nlog of virtlvmd on %s:\n%s\n' "$host" "$(<"$work/$host.log")" >&2
	done
	exit 1
}

# clean_up removes what build_stage and the steps have created.
clean_up() {
	local status=$? host guest tries pids
	trap - EXIT
	trap '' INT TERM HUP
	mapfile -t pids < <(jobs -p)
	end_jobs TERM "${pids[@]}" || end_jobs KILL "${pids[@]}" || true
	for host in "${hosts[@]}"; do
		# Without its hook: the daemon has stopped.
		for guest in "$work/san/hosts/$host"/run/libvirt/qemu/*.xml; do
			[ ! -e "$guest" ] || FAKEVIRT_DIR=$work/san/hosts/$host \
				timeout 15 "$work/bin/fakevirt" destroy "$(basename "$guest" .xml)" >/dev/null 2>&1 || true
		done
	done
	# A tool that outlives its daemon may be writing still.
	for ((tries = 0; tries < 20; tries++)); do
		! rm -rf "$work" 2>/dev/null || break
		sleep 0.1
	done
	exit "$status"
}

# end_jobs SIGNAL PID... ends children of this script and waits up to 5 s for them.
end_jobs() {
	local signal=$1 tries pid left
	shift
	kill -s "$signal" "$@" 2>/dev/null || true
	for ((tries = 0; tries < 50; tries++)); do
		left=
		for pid in "$@"; do
			! kill -0 "$pid" 2>/dev/null || left=1
		done
		[ -n "$left" ] || return 0
		sleep 0.1
	done
	return 1
}
