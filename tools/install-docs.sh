#!/bin/bash
# Copies the manual to a directory, keeping its layout so that relative links work. The developers' pages stay in the source.
# usage: install-docs.sh DIRECTORY
set -euo pipefail

repo=$(dirname "$0")/..
find "$repo/docs" "$repo/packaging/doc" -path "$repo/docs/development" -prune -o -type f ! -name '*.go' -printf '%p\0%P\0' |
	while IFS= read -rd '' file && IFS= read -rd '' name; do
		install -D -m 0644 "$file" "$1/$name"
	done

# The package's own changelog has only the first line of each entry, and so lacks the upgrade steps.
install -m 0644 "$repo/CHANGELOG.md" "$1/release-notes.md"
sed -i 's,](docs/,](,g' "$1/release-notes.md"
find "$1" -name '*.md' -exec sed -i 's,\.\./CHANGELOG\.md,release-notes.md,g' {} +
