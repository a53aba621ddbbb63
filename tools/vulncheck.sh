#!/bin/bash
# Checks the code that the programs call for known vulnerabilities.
# usage: vulncheck.sh GOVULNCHECK [ARGUMENTS]
# A finding fails the check. If the database is unreachable, the check is reported as skipped.
set -uo pipefail

out=$("$@" ./... 2>&1)
code=$?
if [ "$code" -ne 0 ] && grep -q '^govulncheck: fetching vulnerabilities:' <<<"$out"; then
	echo "check-vulnerabilities: skipped: vulnerability database unreachable"
	exit 0
fi
[ "$code" -eq 0 ] || printf '%s\n' "$out" >&2
exit "$code"
