# shellcheck shell=bash
# . stages.sh LABEL - defines "stage COMMAND...", which times a command. The times are printed again when the script ends.
label=$1
times=$(mktemp) # a file, because a stage may run in the background
trap 'cat "$times"; rm "$times"; echo "$label: $SECONDS s in total"' EXIT
stage() {
	local began=$SECONDS
	"$@"
	echo "$label: $* took $((SECONDS - began)) s" | tee -a "$times"
}
