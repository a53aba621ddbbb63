#!/bin/bash
# Copies the manual to a directory, keeping its layout so that relative links work.
# usage: install-docs.sh DIRECTORY
set -euo pipefail

repo=$(dirname "$0")/..
find "$repo/docs" "$repo/packaging/doc" -type f ! -name '*.go' -printf '%p\0%P\0' |
	while IFS= read -rd '' file && IFS= read -rd '' name; do
		install -D -m 0644 "$file" "$1/$name"
	done
