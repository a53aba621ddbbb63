#!/bin/sh
# Installs or removes virtlvm's libvirt hook. Idempotent and safe to interrupt.
#
#   install-hook.sh BINARY HOOKS-DIR
#   install-hook.sh --remove HOOKS-DIR
#
# The hook is installed as HOOKS-DIR/qemu or, if another hook has that name, as
# qemu.d/50-virtlvm; never as both, because libvirt would call it twice. Other hooks are not
# modified. It is a regular file because AppArmor and SELinux deny links to other locations, and
# it is replaced atomically because libvirt can call it at any time.
set -eu

# Require an ELF file, so that a script that mentions the hook is not mistaken for it.
ours() {
	[ -f "$1" ] && [ "$(od -An -tx1 -N4 "$1" | tr -d ' ')" = 7f454c46 ] && grep -aq 'virtlvm/hooks/qemu' "$1"
}

# A dangling symbolic link also counts.
there() { [ -e "$1" ] || [ -L "$1" ]; }

say() { echo "virtlvm: $*"; }

fail() {
	echo "virtlvm: $*" >&2
	exit 1
}

if [ "$1" = --remove ]; then
	hooks=$2
	rm -f "$hooks/.virtlvm-hook.new"
	for file in "$hooks/qemu" "$hooks/qemu.d/50-virtlvm"; do
		if ours "$file"; then
			rm -f "$file"
			say "hook $file removed"
		fi
	done
	rmdir "$hooks/qemu.d" 2>/dev/null || :
	exit 0
fi

binary=$1
hooks=$2
main=$hooks/qemu
extra=$hooks/qemu.d/50-virtlvm
# Not in qemu.d: libvirt runs every executable there.
new=$hooks/.virtlvm-hook.new

# call EXIT-CODE OPERATION runs the new hook without a daemon and checks its exit code.
call() {
	set +e
	VIRTLVM_HOOK_SOCKET=$scratch/none VIRTLVM_HOOK_SPOOL=$scratch/spool \
		VIRTLVM_HOOK_SETTINGS=$scratch/none VIRTLVM_HOOK_BREAK_GLASS=$scratch/none \
		timeout -k 5 30 "$new" self-test "$2" - - </dev/null >"$scratch/out" 2>&1
	got=$?
	set -e
	[ "$got" = "$1" ] || fail "the hook $binary does not run on this host: '$2' exited with $got instead of $1: $(head -c 500 "$scratch/out" | tr '\n' ' '); $hooks was not modified"
}

# Without a daemon, the hook must refuse a start and spool a release.
prove() {
	call 1 prepare
	call 0 release
	find "$scratch/spool" -name '*.json' | grep -q . || fail "the hook $binary failed to spool a test event; $hooks was not modified"
}

# Apply the SELinux type of the final path.
label() {
	if command -v selinuxenabled >/dev/null && selinuxenabled && command -v matchpathcon >/dev/null; then
		chcon "$(matchpathcon -n "$1")" "$new" || say "the SELinux type of $1 cannot be set; see README.SELinux"
	fi
}

put() {
	cp "$binary" "$new"
	chmod 0755 "$new"
	prove
	# Preserve the time of the first installation, which notes.sh compares with libvirt's start.
	for old in "$main" "$extra"; do
		if ours "$old"; then
			touch -r "$old" "$new"
			break
		fi
	done
	label "$1"
	sync "$new"
	mv -fT "$new" "$1"
	sync "$(dirname "$1")"
	say "hook installed as $1"
}

mkdir -p "$hooks"
rm -f "$new"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch" "$new"' EXIT
trap 'exit 1' HUP INT TERM

if there "$main" && ! ours "$main"; then
	if there "$extra" && ! ours "$extra"; then
		fail "both $main and $extra belong to other software; move one of them"
	fi
	mkdir -p "$hooks/qemu.d"
	put "$extra"
else
	put "$main"
	if ours "$extra"; then
		rm -f "$extra"
		rmdir "$hooks/qemu.d" 2>/dev/null || :
	fi
fi
