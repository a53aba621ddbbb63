#!/bin/bash
# Prints the Debian changelog from changelog/: unreleased changes under the current version,
# followed by each release.
# usage: changelog.sh PACKAGE-VERSION MAINTAINER SECONDS
#        SECONDS: Unix time of the current version
set -euo pipefail

version=$1 maintainer=$2 now=$3
cd "$(dirname "$0")/../changelog"

# entry VERSION DIRECTORY SECONDS
entry() {
	local file kind
	printf 'virtlvm (%s-1) unstable; urgency=medium\n\n' "$1"
	for file in "$2"/*-*; do
		kind=$(basename "$file")
		kind=${kind%%-*}
		printf '%s: %s\n' "${kind^}" "$(head -n 1 "$file")" | fold -s -w 74 | sed 's/ *$//; 1s/^/  * /; 2,$s/^/    /'
	done
	printf '\n -- %s  %s\n' "$maintainer" "$(LC_ALL=C date --utc --date "@$3" --rfc-email)"
}

first=1
if compgen -G 'unreleased/*-*' >/dev/null; then
	entry "$version" unreleased "$now"
	first=0
fi
while IFS= read -r release; do
	[ "$first" = 1 ] || echo
	first=0
	# Use the date of the release commit, or the current version's date without git history.
	released=$(git log -1 --format=%ct -- "$release" 2>/dev/null) || released=
	entry "$(../tools/package-version.sh "$release")" "$release" "${released:-$now}"
done < <(find . -mindepth 1 -maxdepth 1 -type d ! -name unreleased -printf '%f\n' | sort -rV)
