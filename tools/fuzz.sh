#!/bin/bash
# fuzz.sh GO DURATION [REGEX] - runs each matching fuzz test for DURATION. Go fuzzes only one test at a time.
# Minimizing each new input is limited, because it would take up to a minute.
set -euo pipefail
go=$1 duration=$2 only=${3:-.} status=0
while IFS=: read -r file name; do
	[[ ${name#func } =~ $only ]] || continue
	echo "== ${file%/*} ${name#func }"
	"$go" test "./${file%/*}" -run '^$' -fuzz "^${name#func }\$" -fuzztime "$duration" -fuzzminimizetime 100x | tail -n 30 || status=1
done < <(grep -ro --include='*_test.go' '^func Fuzz[A-Za-z0-9]*' internal)
exit "$status"
