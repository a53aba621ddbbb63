#!/bin/bash
# Prints CHANGELOG.md from changelog/: the newest release first, with its entries grouped by kind.
# With "earlier", it prints docs/reference/releases/earlier.md instead, which has the releases before 0.6.0.
# usage: changelog-page.sh [earlier]
set -euo pipefail
export LC_ALL=C # the order of the entries
shopt -s nullglob
cd "$(dirname "$0")/../changelog"

declare -A titles=([safety]="Fixes for data loss" [security]=Security [feature]=Features [change]=Changes [fix]=Fixes)

# item FILE prints an entry as a list item. Outside code spans, it escapes what Markdown would take for markup.
item() {
	awk 'BEGIN { FS = OFS = "`" }
		{ for (i = 1; i <= NF; i += 2) gsub(/[<*]/, "\\\\&", $i) }
		NR == 1 { print "- " $0; next }
		{ print ($0 == "" ? "" : "  " $0) }' "$1"
}

# releases prints each release whose name is on the standard input.
releases() {
	while IFS= read -r release; do
		date=$(<"$release/DATE")
		[[ $release != *-dev ]] || date="in development"
		printf '\n## %s (%s)\n' "${release%-g*}" "$date"
		[ ! -e "$release/NOTES" ] || printf '\n%s\n' "$(<"$release/NOTES")"
		for kind in safety security feature change fix; do
			entries=("$release/$kind"-*)
			[ "${#entries[@]}" -gt 0 ] || continue
			printf '\n### %s\n\n' "${titles[$kind]}"
			for entry in "${entries[@]}"; do item "$entry"; done
		done
	done
}

names=$(find . -mindepth 1 -maxdepth 1 -type d -printf '%f\n' | sort -rV)
earlier='^0\.[0-5]\.'

if [ "${1-}" = earlier ]; then
	cat <<'END'
<!-- Generated from changelog/ by tools/changelog-page.sh earlier. Do not edit. -->

# Earlier releases

This page has the releases before 0.6.0. The [changelog](../../../CHANGELOG.md) has the later ones.
END
	grep "$earlier" <<<"$names" | releases | sed 's,](docs/,](../../,g'
else
	cat <<'END'
<!-- Generated from changelog/ by make docs. Do not edit. -->

# Changelog

To upgrade, follow the [checklist](docs/how-to/upgrade.md#upgrade-virtlvm). The releases before 0.6.0 are on
[their own page](docs/reference/releases/earlier.md).
END
	grep -v "$earlier" <<<"$names" | releases
fi
