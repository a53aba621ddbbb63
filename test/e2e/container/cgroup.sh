# shellcheck shell=bash
# The control groups of container hosts. Sourced by host.sh and remove.sh.

# run_cgroup SCRATCH prints the control group of the run with that scratch directory.
run_cgroup() { echo "$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)/${1##*/}"; }

# remove_cgroup DIR kills all processes of a control group, waits for their end and removes the group.
remove_cgroup() {
    local deadline=$((SECONDS + 120))
    [ -d "$1" ] || return 0
    echo 1 >"$1/cgroup.kill"
    until grep -qx 'populated 0' "$1/cgroup.events"; do
        ((SECONDS < deadline)) || {
            echo "the processes in $1 do not end" >&2
            return 1
        }
        sleep 0.05
    done
    find "$1" -depth -type d -exec rmdir {} +
}
