# shellcheck shell=bash
# . stages.sh LABEL - defines "stage COMMAND...", which times a command. The times are printed again when the script ends.
label=$1
times=()
trap 'printf "%s\n" "${times[@]}" "$label: $SECONDS s in total"' EXIT
stage() {
	local began=$SECONDS
	"$@"
	times+=("$label: $* took $((SECONDS - began)) s")
	echo "${times[-1]}"
}
