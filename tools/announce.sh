#!/bin/bash
# Says what a command is doing, and repeats that every 30 seconds until the command ends.
# usage: announce.sh WHAT COMMAND...
set -euo pipefail

what=$1
shift
echo "$what"

# The reminder ends when this script closes the pipe. read returns more than 128 after a timeout.
remind() {
	until read -r -t 30 || (($? <= 128)); do
		echo "$what (for $SECONDS s now)"
	done
}
exec 9> >(remind)
"$@" 9>&-
