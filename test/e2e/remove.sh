#!/bin/bash
# remove.sh SCRATCH - removes the scratch directory of a run, and the control groups and loop devices of its container hosts.
set -euo pipefail
# shellcheck source-path=SCRIPTDIR source=container/cgroup.sh
. "$(dirname "$0")/container/cgroup.sh"
remove_cgroup "$(run_cgroup "$1")"
for run in "$1"/run*; do
    [ ! -e "$run/san/san.lock" ] || SAN_DIR=$run/san "$run/sanfake" release
done
rm -rf --one-file-system "$1"
