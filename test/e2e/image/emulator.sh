# shellcheck shell=bash
# The programs of an image that run on this machine. Sourced by build.sh.

# take_programs ROOT OUT PATH... copies programs of an unpacked Debian into OUT, with their libraries, so that they run on
# any x86-64 Linux. OPTIONS is put before the arguments of each.
take_programs() {
    local root=$1 out=$2 program file
    shift 2
    mkdir -p "$out/lib"
    for program; do
        cp "$root$program" "$out/lib/"
        while read -r file; do
            cp -L "$root$file" "$out/lib/"
        done < <(chroot "$root" /lib64/ld-linux-x86-64.so.2 --list "$program" | awk '$3 ~ /^\// { print $3 } $1 ~ /^\// { print $1 }')
        cat >"$out/${program##*/}" <<R
#!/bin/sh
here=\${0%/*}
exec "\$here/lib/ld-linux-x86-64.so.2" --library-path "\$here/lib" "\$here/lib/${program##*/}" ${OPTIONS:-} "\$@"
R
        chmod 755 "$out/${program##*/}"
    done
}

# take_emulator ROOT OUT copies QEMU with its firmware. That of Debian 13 emulates processors two to three times as fast
# as that of Debian 12, which the machine itself may have.
take_emulator() {
    local root=$1 out=$2
    # shellcheck disable=SC2016 # the wrapper's variable
    OPTIONS='-L "$here/firmware"' take_programs "$root" "$out" /usr/bin/qemu-system-x86_64
    mkdir "$out/firmware"
    cp -L "$root"/usr/share/qemu/{kvmvapic,linuxboot_dma,pvh}.bin "$root/usr/share/seabios/bios-256k.bin" "$out/firmware/"
    "$out/qemu-system-x86_64" --version >/dev/null
}
