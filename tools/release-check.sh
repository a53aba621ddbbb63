#!/bin/bash
# Runs what a release requires, as root: see "The release check" in docs/development/testing.md. It stops at the first failure.
set -euo pipefail
cd "$(dirname "$0")/.."

# The content is fixed, so the variables that select or shorten tests have no effect.
unset MAKEFLAGS PROFILE SUITE MODULAR BOOKWORM SHAPES POINTS STEPS SEED SEQUENCES REPLAY UPDATE TESTFLAGS SIMFLAGS SCHEDULES \
	HA_SCHEDULES E2E_RUN E2E_REST E2E_LIST E2E_OLD E2E_PACKAGES E2E_ATTACH
export GOFLAGS=-count=1 # no cached results

if [ -n "$(git status --porcelain)" ]; then
	echo "release-check: the tree has uncommitted changes; commit them, or use another worktree" >&2
	exit 1
fi
commit=$(git rev-parse --short=12 HEAD)

# A test that passes only when repeated has found a race, so each commit has one attempt.
attempt=$(git rev-parse --git-common-dir)/release-check-$commit
if [ -e "$attempt" ]; then
	echo "release-check: commit $commit has been tried and has not passed; commit a fix." \
		"If the run was interrupted or the machine failed, run: rm $attempt" >&2
	exit 1
fi
touch "$attempt"

# shellcheck source=stages.sh
. tools/stages.sh release-check

# on PROFILE SUITE NAME... runs scenarios on new hosts, with the packages that CI has built.
on() { PROFILE=$1 SUITE=$2 E2E_PACKAGES=$PWD/build/e2e-core E2E_LOGS=$PWD/test/e2e/logs/release-$1-$2 test/e2e/run.sh "${@:3}"; }

# The two clusters run at once, because their scenarios mostly wait.
guarantees() {
	local status=0
	on container trixie TestLossPull TestLossImages TestLossIncrements TestLossSavedMemory &
	on container bookworm TestLossGate TestLossJobs TestLossRetraction TestLossMigrationWithVolumes || status=$?
	wait $!
	return "$status"
}

seed=$(date +%s)
stage .ci/run
stage make sim "SIMFLAGS=-rapid.seed=$seed"
stage make hostile SEQUENCES=200 "SEED=$seed"
stage guarantees
stage on container trixie package
# 0.4.0 is refused as a peer, but what it has stored must open.
E2E_OLD=e7d4ad82 stage on container trixie TestPackage/{two_versions,upgrade_running,upgrade_commands,upgrade_saved,upgrade_guests}
stage on uml trixie TestOptions
stage on '' trixie readme
stage test/systemd/run.sh
stage test/packages/run.sh build go

rm "$attempt"
echo "release-check: commit $commit has passed"
