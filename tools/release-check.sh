#!/bin/bash
# Runs what a release requires, as root: see "The release check" in docs/development/testing.md.
set -euo pipefail
cd "$(dirname "$0")/.."

# The content is fixed, so the variables that select or shorten tests have no effect.
unset MAKEFLAGS PROFILE SUITE MODULAR BOOKWORM SHAPES POINTS STEPS SEED SEQUENCES REPLAY UPDATE TESTFLAGS SIMFLAGS SCHEDULES \
	HA_SCHEDULES E2E_RUN E2E_REST E2E_LIST E2E_OLD E2E_PACKAGES E2E_ATTACH
# No cached results, and the build cache of the Makefile.
export GOFLAGS="-count=1 -trimpath -buildvcs=false"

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

packages=$PWD/build/release-check
seed=$(date +%s)

# together A B runs two commands at once, and fails if either does.
together() {
	"$1" &
	local first=$! status=0
	"$2" &
	wait $! || status=$?
	wait "$first"
	return "$status"
}

# on PROFILE SUITE NAME... runs scenarios on new hosts.
on() { PROFILE=$1 SUITE=$2 E2E_PACKAGES=$packages E2E_LOGS=$PWD/test/e2e/logs/release-$1-$2 test/e2e/run.sh "${@:3}"; }

on_debian_13() {
	stage on container trixie TestLossPull TestLossImages TestLossIncrements TestLossSavedMemory
	stage on container trixie package
}

on_debian_12() {
	# 0.5.0 is refused as a peer, but what it has stored must open.
	E2E_OLD=ffe1012d stage on container bookworm TestPackage/{two_versions,upgrade_running,upgrade_commands,upgrade_saved,upgrade_guests}
	stage on container bookworm TestLossGate TestLossJobs TestLossRetraction TestLossMigrationWithVolumes
}

scenarios() {
	together on_debian_13 on_debian_12
	stage on uml trixie TestOptions
	stage test/systemd/run.sh
	stage test/packages/run.sh build go
}

# These have a simulated clock, so they can do with the time that the scenarios leave.
random_tests() {
	stage nice -n 19 make sim "SIMFLAGS=-rapid.seed=$seed"
	stage nice -n 19 make hostile SEQUENCES=200 "SEED=$seed"
}

stage make build test-tools e2e-tools e2e-image
stage test/e2e/new-package.sh "$packages"
together scenarios random_tests
# Last, because a commit has usually passed it before.
stage .ci/run

rm "$attempt"
echo "release-check: commit $commit has passed"
