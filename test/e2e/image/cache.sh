# shellcheck shell=bash
# Builds an image from Debian packages once, and caches it. Sourced by the build scripts.
PATH=$PATH:/usr/sbin:/sbin
# shellcheck source-path=SCRIPTDIR source=mirror.sh
. "${BASH_SOURCE[0]%/*}/mirror.sh"

say() { printf '[image %4ss] %s\n' "$SECONDS" "$*" >&2; }
die() {
    echo "build.sh: $*" >&2
    exit 1
}

# begin_image NAME COMMAND:PACKAGE... prints the directory of the image and exits if it is cached. Otherwise it installs
# the missing commands, and sets $tmp for scratch files, $root for the new system and $out for the image's files.
begin_image() {
    local pair need=()
    cache=${XDG_CACHE_HOME:-$HOME/.cache}/virtlvm-e2e
    image=$cache/$1
    shift
    mkdir -p "$cache"

    # One build at a time; the second waits and then finds the first one's result.
    exec 9>"$cache/lock"
    flock 9
    if [ -d "$image" ]; then
        touch "$image"
        say "cached: $image"
        echo "$image"
        exit
    fi

    [ "$(id -u)" = 0 ] || die "an image can only be built as root; none is cached for this recipe ($image)"
    for pair in mmdebstrap:mmdebstrap mke2fs:e2fsprogs awk:mawk "$@"; do
        command -v "${pair%%:*}" >/dev/null || need+=("${pair#*:}")
    done
    [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || need+=(debian-archive-keyring)
    if ((${#need[@]})); then
        say "installing ${need[*]}"
        apt-get update -qq >&2
        DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${need[@]}" >/dev/null 9>&-
    fi

    # Built aside and renamed, so that an interrupted build leaves nothing that looks whole.
    # A folder that an earlier build left is ours alone now: the lock is held.
    rm -rf "$cache"/build.*
    tmp=$(mktemp -d "$cache/build.XXXXXX")
    trap 'rm -rf "$tmp"' EXIT
    trap 'exit 130' INT TERM HUP
    set -E
    trap 'say "failed: $BASH_COMMAND"' ERR
    chmod 755 "$tmp"
    root=$tmp/root out=$tmp/out
    mkdir "$out"
}

# debian SUITE DIR OPTION... runs mmdebstrap.
debian() {
    local suite=$1 dir=$2
    shift 2
    MIRROR=${MIRROR:-$(debian_mirror "$suite")}
    say "packages of $suite from $MIRROR"
    local sources=("$MIRROR")
    # Packages drop out of testing for months, as rclone does. Those come from the stable release.
    [ "$suite" != testing ] || sources+=("deb $MIRROR trixie main")
    apt-config dump --format '%f "%v";%n' Acquire::http Acquire::https Acquire::Check-Valid-Until >"$tmp/apt.conf"
    mmdebstrap --mode=root --format=directory --architectures=amd64 \
        --aptopt="$tmp/apt.conf" --aptopt='APT::Install-Recommends "false"' \
        --dpkgopt='path-exclude=/usr/share/man/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt=force-unsafe-io \
        "$@" "$suite" "$dir" "${sources[@]}" >"$tmp/log" 2>&1 9>&- || {
        tail -30 "$tmp/log" >&2
        die "mmdebstrap failed"
    }
}

# bootstrap SUITE PACKAGES OPTION... installs Debian in $root. The options are those of mmdebstrap.
bootstrap() {
    debian "$1" "$root" --variant=minbase --include="$2" "${@:3}"
    # shellcheck disable=SC2016 # the format is dpkg's
    chroot "$root" dpkg-query -W -f '${Package} ${Version}\n' >"$out/packages.txt"
}

# finish_image moves $out into the cache and prints its directory.
finish_image() {
    mv "$out" "$image"
    # Images that no run has asked for in a month.
    find "$cache" -mindepth 1 -maxdepth 1 -type d -name '*-*' -mtime +30 -exec rm -rf {} +
    say "done: $image"
    echo "$image"
}
