#!/bin/bash
# Fails if a line of Go has more than 140 characters, unless long-lines.txt lists its hash. That list only shrinks.
# usage: check-lines.sh [--prune]
#        --prune: remove the hashes of lines that no longer exist
set -euo pipefail
export LC_ALL=C
cd "$(dirname "$0")/.."

known=tools/long-lines.txt

# Prints "HASH FILE:LINE" for each long line. The hash ignores white space, which the formatter may change.
long_lines() {
	# shellcheck disable=SC2016 # an awk program
	find cmd hooks internal packaging sql test -name '*.go' -exec awk '
		BEGIN { for (i = 1; i < 256; i++) code[sprintf("%c", i)] = i }
		length($0) > 140 {
			text = $0
			gsub(/[\200-\277]/, "", text) # continuation bytes of UTF-8
			if (length(text) <= 140) next
			gsub(/[ \t]/, "", text)
			hash = 0
			for (i = 1; i <= length(text); i++) hash = (hash * 131 + code[substr(text, i, 1)]) % 2147483647
			printf "%08x %s:%d\n", hash, FILENAME, FNR
		}' {} +
}

if [ "${1:-}" = --prune ]; then
	remaining=$(long_lines | cut -d' ' -f1 | sort -u | comm -12 - "$known")
	printf '%s\n' "$remaining" >"$known"
fi
long_lines | awk 'NR == FNR { known[$1]; next }
	!($1 in known) { print $2 ": the line is longer than 140 characters; wrap it"; failed = 1 }
	END { exit failed }' "$known" - >&2
