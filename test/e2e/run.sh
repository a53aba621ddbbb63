#!/bin/bash
# run.sh [SUITE|NAME...] - runs end-to-end suites ("smoke" by default) on emulated or container hosts.
# A NAME is a test, such as TestLossGate, or a scenario, such as TestLossGate/lost_reply. One that matches nothing fails the run.
#
# Suites: smoke, regression, sweep, platform, shapes, migrate, locks, commands, volumes, adopt, thin, guests, package, reboot, times, handoff,
# everyday, guides, speed, conformance, provider, storage, stock, scale, many, livedin, soak, loss, phases, releases, differential, files,
# cockpit, maxima; paths, hardware, dlm, rhel and selinux, which need their profiles; and setup, readme, ha, san, recovery and linux, which
# must each run alone. ha boots three hosts with watchdogs, san, recovery and linux two User-Mode Linux hosts with watchdogs, and
# the others two. Run as root on a Debian machine with Go. The script builds the host
# image if needed, builds the packages, boots the hosts, installs the .deb, runs the scenarios and
# always cleans up. Environment:
#   SUITE=RELEASE          Debian release of the hosts: trixie, bookworm or testing
#   PROFILE=LIST           any of iscsi, dlm, rhel, selinux and svm, separated by commas, or uml or container; see cluster/profile.go
#   MODULAR=HOSTS          container hosts that run libvirt's modular daemons: all, or names separated by commas
#   BOOKWORM=HOSTS         container hosts that have Debian 12 whatever SUITE is, separated by commas
#   E2E_RUN=REGEX          only scenarios whose name matches
#   E2E_REST=1             only scenarios that container hosts do not cover; see scenario/needs_test.go
#   E2E_LIST=1             print the names of the selected scenarios, and boot nothing
#   STEPS=N, SEED=N        length (default 150) and seed (default 1) of the soak suite; REPLAY=SEQUENCE replaces them
#   QUIET=1                the soak suite fails no host, and accepts no critical alarm
#   SEQUENCES=N            number of sequences of the soak suite (default 1), or of the differential suite (default 20),
#                          which also takes SEED and REPLAY
#   RUNS=N                 number of failures in each scenario of the recovery suite, or of migrations in
#                          TestMigrate/cancelled_at_random (default 10), or of clusters in TestHAForecast (default 5),
#                          both of which also take SEED
#   SHAPES=REGEX           only these cells of the shapes suite, which are named SHAPE,STORY,STATE
#   POINTS=REGEX           only these points of the sweep suite
#   E2E_LOGS=DIR           evidence of failures (default test/e2e/logs)
#   E2E_PACKAGES=DIR       with new.deb and new.rpm, from new-package.sh, to use in place of a build
#   E2E_OLD=COMMIT         release that the package and provider suites upgrade from (default: the latest)
#   E2E_RCLONE=PROGRAM     replaces Debian's rclone in site_loss and site_drill
#   E2E_TIMEOUT=DURATION   bound of the whole run, as Go writes it
#   E2E_HOLD=1             keep the hosts up afterwards until an interrupt
#   E2E_ATTACH=DIR         run on the hosts that another run holds, with the build installed there
#                          (the package suite installs this tree's package on both)
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
repo=$(cd "$here/../.." && pwd)
(($#)) || set -- smoke
tests=
export E2E_NAMES=
minutes=$((35 * $# + 15))
for suite; do
    case $suite in
    smoke | everyday | guides | speed | provider | maxima | alarms | platform | migrate | commands | volumes | guests | messages | package | reboot | handoff | conformance | stock | scale | paths | dlm | rhel | selinux) tests+=${tests:+|}${suite^} ;;
    adopt | loss | outages | thin) tests+="${tests:+|}${suite^}.*" minutes=$((minutes + 20)) ;; # several test functions
    releases) tests+=${tests:+|}Releases ;;
    hardware) tests+=${tests:+|}Hardware minutes=$((minutes + 30)) ;;
    times) tests+="${tests:+|}(Backup)?Times" ;;
    regression) tests+="${tests:+|}Regression.*" ;;
    phases) tests+=${tests:+|}Phases minutes=$((minutes + 90)) ;;
    sweep)
        tests+="${tests:+|}Sweep" minutes=$((minutes + 120))
        export PROFILE=${PROFILE:-container}
        ;;
    shapes)
        tests+="${tests:+|}Shapes" minutes=$((minutes + 120))
        export PROFILE=${PROFILE:-container}
        ;;
    differential)
        tests+="${tests:+|}Differential" minutes=$((minutes + ${SEQUENCES:-20}))
        export PROFILE=${PROFILE:-container}
        ;;
    livedin) tests+=${tests:+|}LivedIn minutes=$((minutes + 60)) ;;
    many) tests+=${tests:+|}Many minutes=$((minutes + 60)) ;;
    storage) tests+=${tests:+|}Storage minutes=$((minutes + 70)) ;; # it replaces a VG beside two busy guests
    soak) tests+=${tests:+|}Soak minutes=$((minutes + ${STEPS:-150} * ${SEQUENCES:-1})) ;;
    locks) tests+=${tests:+|}${suite^} minutes=$((minutes + 30)) ;; # it waits for dead hosts, and boots them
    setup | readme)
        (($# == 1)) || {
            echo "run.sh: the $suite suite needs unconfigured hosts; run it alone" >&2
            exit 2
        }
        tests=${suite^} minutes=45
        export E2E_STOCK=1
        ;;
    ha)
        (($# == 1)) || {
            echo "run.sh: the ha suite needs three hosts with watchdogs; run it alone" >&2
            exit 2
        }
        tests='HA.*' minutes=240
        export E2E_HA=1
        ;;
    san)
        (($# == 1)) || {
            echo "run.sh: the san suite adds the second LUN to vg_san; run it alone" >&2
            exit 2
        }
        tests=SAN minutes=150
        export PROFILE=${PROFILE:-uml}
        ;;
    recovery)
        (($# == 1)) || {
            echo "run.sh: the recovery suite changes sanlock's timeouts; run it alone" >&2
            exit 2
        }
        tests=Recovery minutes=$((30 + 10 * ${RUNS:-4}))
        export PROFILE=${PROFILE:-uml}
        ;;
    linux)
        (($# == 1)) || {
            echo "run.sh: the linux suite needs its own image; run it alone" >&2
            exit 2
        }
        tests='Linux.*' minutes=120
        export PROFILE=${PROFILE:-uml} LINUX_GUESTS=1
        ;;
    files)
        tests+=${tests:+|}Files
        export PROFILE=${PROFILE:-container} LINUX_GUESTS=1
        ;;
    cockpit)
        tests+=${tests:+|}Cockpit
        export PROFILE=${PROFILE:-container} LINUX_GUESTS=1
        ;;
    Test?*)
        name=${suite%%/*}
        tests+=${tests:+|}${name#Test} minutes=$((minutes + 60))
        E2E_NAMES+=" $suite"
        case $name in
        TestHA*) export E2E_HA=1 ;;
        TestLinux*) export PROFILE=${PROFILE:-uml} LINUX_GUESTS=1 ;;
        TestFiles) export PROFILE=${PROFILE:-container} LINUX_GUESTS=1 ;;
        TestCockpit)
            export PROFILE=${PROFILE:-container}
            [[ $suite == */* && $suite != */backup_files ]] || export LINUX_GUESTS=1
            ;;
        TestSAN | TestRecovery | TestReplace | TestHandover) export PROFILE=${PROFILE:-uml} ;;
        TestSetup | TestReadme) export E2E_STOCK=1 ;;
        esac
        ;;
    *)
        echo "run.sh: there is no suite $suite" >&2
        exit 2
        ;;
    esac
done
if [ -n "${E2E_LIST:-}" ]; then
    go -C "$repo" test -vet=off -v -tags e2e -exec 'env -C ..' -run "^Test($tests)\$" ./test/e2e/scenario |
        grep -vE '^(=== |--- PASS|PASS|ok)'
    exit
fi
# Only our own folder is ever emptied.
[ -n "${E2E_LOGS:-}" ] || rm -rf "$here/logs"
export E2E_LOGS=${E2E_LOGS:-$here/logs}

[ "$(uname -m)" = x86_64 ] || {
    echo "run.sh: the hosts are emulated x86_64 machines; this one is $(uname -m)" >&2
    exit 1
}
need=()
programs=(ssh:openssh-client ip:iproute2 gcc:gcc)
if [ "${PROFILE:-}" != container ]; then
    programs+=(qemu-system-x86_64:qemu-system-x86 qemu-img:qemu-utils)
    [ -e /usr/share/seabios/bios-256k.bin ] || need+=(seabios)
fi
for pair in "${programs[@]}"; do
    command -v "${pair%%:*}" >/dev/null || need+=("${pair#*:}")
done
[ -z "${E2E_HA:-}" ] || command -v ansible-playbook >/dev/null || need+=(ansible-core)
if ((${#need[@]})); then
    [[ $(id -u) = 0 && ${PROFILE:-} != container ]] || { # container hosts change nothing on this machine
        echo "run.sh: missing Debian packages: ${need[*]}" >&2
        exit 1
    }
    echo "e2e: installing ${need[*]}"
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${need[@]}" >/dev/null
fi

# User-Mode Linux maps each page of a process separately, so the kernel's default would limit a guest to 256 MiB.
if [ "${PROFILE:-}" = uml ] && (($(</proc/sys/vm/max_map_count) < 1048576)); then
    echo "e2e: raising vm.max_map_count to 1048576"
    echo 1048576 >/proc/sys/vm/max_map_count
fi

# A run holds a lock on its scratch directory. A detached process waits for that lock, and so cleans up after a kill.
# If it was killed too, the next run does.
for scratch in "${E2E_TMP:-/var/tmp}"/virtlvm-e2e.*; do
    [ ! -d "$scratch/run" ] || flock --nonblock "$scratch" "$here/remove.sh" "$scratch" || true
done
# On disk rather than in memory: the overlays grow to some hundred MiB.
scratch=$(mktemp -d "${E2E_TMP:-/var/tmp}/virtlvm-e2e.XXXXXX")
exec 8<"$scratch"
flock 8
setsid --fork flock "$scratch" "$here/remove.sh" "$scratch" </dev/null >/dev/null 2>&1 8<&-
pid=
cleanup() {
    status=$?
    trap - EXIT INT TERM HUP
    if [ -n "$pid" ] && kill -0 "$pid" 2>/dev/null; then
        kill -TERM "$pid"
        wait "$pid" || true
    fi
    # What the suite itself could not save: consoles of hosts that it lost control of.
    if [ "$status" != 0 ]; then
        mkdir -p "$E2E_LOGS"
        cp "$scratch"/run/*.console "$scratch"/run/*.log "$E2E_LOGS/" 2>/dev/null || true
        # Last, because a long output is read from its end.
        if [ -s "$scratch/output" ]; then
            echo "e2e: what failed:"
            grep -hE -A 14 '^[[:space:]]+Error Trace:|^ +[a-z_]+_test\.go:[0-9]+: left on ' "$scratch/output" | cut -c1-400 | tail -n 60 || true
            grep -hE '^ *--- FAIL' "$scratch/output" || true
        fi
        echo "e2e: failed; evidence is in $E2E_LOGS" >&2
    fi
    "$here/remove.sh" "$scratch"
    exit "$status"
}
trap cleanup EXIT
trap 'exit 130' INT
trap 'exit 143' TERM HUP

[ "${PROFILE:-}" != container ] || "$here/container/require.sh" "$scratch"
mkdir "$scratch/run"
export E2E_DIR=$scratch/run
if [[ ${PROFILE:-} == container && -z ${E2E_ATTACH:-} ]]; then
    CGO_ENABLED=0 go -C "$repo" build -trimpath -buildvcs=false -o "$E2E_DIR/sanfake" ./test/san/sanfake
fi
E2E_OLD_DEB=
if [[ $tests == *Package* ]]; then
    E2E_OLD_DEB=$("$here/old-package.sh")
fi
image_profile=${PROFILE:-}
# The image of User-Mode Linux hosts has the same packages, which saves a build.
[[ $image_profile != container || -z ${LINUX_GUESTS:-} || ${SUITE:-trixie} != trixie ]] || image_profile=uml
E2E_IMAGE=$(PROFILE=$image_profile "$here/image/build.sh")
export E2E_IMAGE E2E_EMULATOR=$E2E_IMAGE
# Debian 12's QEMU is much slower, and does not run without its modules.
[[ ${SUITE:-} != bookworm || ${PROFILE:-} == container ]] || E2E_EMULATOR=$(SUITE=trixie PROFILE='' "$here/image/build.sh")
if [[ -n ${MODULAR:-} && -z ${E2E_ATTACH:-} ]]; then
    [[ ${PROFILE:-} == container && $MODULAR =~ ^(all|kvm-[abc](,kvm-[abc])*)$ ]] || {
        echo "run.sh: MODULAR needs PROFILE=container, and must be all or a list such as kvm-a,kvm-c" >&2
        exit 2
    }
    daemons=$("$here/modular/build.sh" "$E2E_IMAGE")
    for host in kvm-a kvm-b kvm-c; do
        [[ $MODULAR != all && $MODULAR != *$host* ]] || ln -s "$daemons/root" "$E2E_DIR/modular-$host"
    done
fi
if [[ -n ${BOOKWORM:-} && -z ${E2E_ATTACH:-} ]]; then
    [[ ${PROFILE:-} == container && $BOOKWORM =~ ^kvm-[abc](,kvm-[abc])*$ ]] || {
        echo "run.sh: BOOKWORM needs PROFILE=container, and must be a list such as kvm-a,kvm-c" >&2
        exit 2
    }
    older=$(SUITE=bookworm "$here/image/build.sh")
    for host in ${BOOKWORM//,/ }; do
        ln -s "$older" "$E2E_DIR/image-$host"
    done
fi
# selected TEST SCENARIO tells whether a scenario of one of the tests will run.
selected() { [[ $2 =~ ${E2E_RUN:-.} && ($E2E_NAMES != *"$1/"* || $E2E_NAMES == *"$1/$2"*) ]]; }
if [[ $tests == *Selinux* ]]; then
    E2E_SELINUX_POLICY=$("$here/selinux/build.sh" "$E2E_IMAGE")/policy
    export E2E_SELINUX_POLICY
fi
if [[ $tests == Linux* ]]; then
    E2E_CLOUD_IMAGE=$("$here/cloudimage/build.sh")
    export E2E_CLOUD_IMAGE
    [[ $PROFILE != container || ! site_loss =~ ${E2E_RUN:-.} ]] || E2E_WEED=$("$here/conda.sh" seaweedfs weed)
    export E2E_WEED
fi
if [[ LinuxFiles =~ ^($tests)$ ]] && selected TestLinuxFiles single_files; then
    "$repo/tools/need.sh" "${CHROMIUM:-chromium}:chromium" cockpit-bridge:cockpit-bridge
    make -s -C "$repo" web
    COCKPIT_WS=$("$repo/tools/unpack.sh" "$repo/build/unpacked" cockpit-ws cockpit-ws)
    export COCKPIT_WS
fi
if [[ $tests == *Cockpit* ]]; then
    "$repo/tools/need.sh" "${CHROMIUM:-chromium}:chromium"
    make -s -C "$repo" packages-web BUILD="$scratch/web" LINTIAN=true >/dev/null
    E2E_WEB_DEB=$(echo "$scratch"/web/packages/*.deb)
    E2E_COCKPIT_DEBS=$("$here/cockpit.sh" "$E2E_IMAGE")
    export E2E_WEB_DEB E2E_COCKPIT_DEBS
fi
if [[ $tests == *Provider* || $tests == Linux* && $PROFILE == container && as_code =~ ${E2E_RUN:-.} ]]; then
    E2E_TOFU=$("$here/conda.sh" opentofu tofu)
    make -s -C "$repo" packages-provider BUILD="$scratch/provider" LINTIAN=true >/dev/null
    E2E_PROVIDER_DEB=$(echo "$scratch"/provider/packages/*.deb)
    export E2E_TOFU E2E_PROVIDER_DEB
fi
if [[ $tests == *Provider* && -z ${E2E_OLD_PROVIDER:-} ]] && selected TestProvider earlier_release; then
    E2E_OLD_PROVIDER=$("$here/old-package.sh" provider)
    export E2E_OLD_PROVIDER
fi
export E2E_OLD_DEB E2E_NEW_DEB=${E2E_PACKAGES:-$scratch}/new.deb
if [[ -z ${E2E_PACKAGES:-} && (-z ${E2E_ATTACH:-} || -n $E2E_OLD_DEB) ]]; then
    "$here/new-package.sh" "$scratch"
fi
go -C "$repo" test -vet=off -c -tags e2e -o "$scratch/scenarios" ./test/e2e/scenario

# In the background, so that a signal to this script is handled at once.
cd "$here"
setpriv --pdeathsig TERM "$scratch/scenarios" -test.v -test.timeout "${E2E_TIMEOUT:-${minutes}m}" -test.run "^Test($tests)\$/(${E2E_RUN:-.})" \
    > >(tee "$scratch/output") 2>&1 &
pid=$!
wait "$pid"
