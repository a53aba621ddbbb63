#!/bin/bash
# Prints CHANGELOG.md from changelog/: the newest release first, with its entries grouped by kind.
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

cat <<'END'
<!-- Generated from changelog/ by make docs. Do not edit. -->

# Changelog

Before you [upgrade](docs/how-to/upgrade.md), read the notes and the upgrade steps of each newer release on this page.
END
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
done < <(find . -mindepth 1 -maxdepth 1 -type d -printf '%f\n' | sort -rV)
