package job

import (
	"fmt"
	"strings"
)

// Exit codes of job.sh before the first step, from sysexits.h.
const (
	exitCannotBegin = 74 // its files cannot be opened
	exitRanAlready  = 75 // it runs, or has run
)

// script generates job.sh. The start is synced to disk before the first step, so that a job that never
// ran is recognizable after a power failure. Each step is recorded before it starts.
//
// The script waits for the lock because Status holds it briefly.
//
// A stop signal reaches the whole control group. Once the job has started, the shell must survive it to
// write the exit record. dash and other shells run a trap only after the foreground command exits.
//
// lines has the command line of each step, with the path of its program.
func script(dir string, steps []Step, lines [][]string) string {
	var b strings.Builder
	fmt.Fprintf(&b, `#!/bin/sh
# Written by virtlvmd. It refuses to run twice.
dir=%s
exec 9>>"$dir/lock" || exit %[2]d
flock -w 10 9 || exit %[3]d
stopped=
trap 'stopped=143' TERM HUP
trap 'stopped=130' INT
rmdir "$dir/ready" || exit %[3]d
sync "$dir" || [ -n "$stopped" ] || exit %[2]d
cd /
exec </dev/null >>"$dir/out" 2>>"$dir/err" || exit %[2]d

# Ignore signals while writing the exit record. It and the step are overwritten in place, which works on a full disk.
end() {
	trap '' TERM HUP INT
	printf '%%s %%s\n' "$1" "$(date +%%s)" 1<>"$dir/end.new" && sync "$dir/end.new" && mv "$dir/end.new" "$dir/end"
	exit "$1"
}

begin() {
	if [ -n "$stopped" ]; then
		end "$stopped"
	fi
	echo "$1" 1<>"$dir/step" || end %[2]d
}

# Run a program up to three times, for as long as it fails with a message that ends in $1.
retry() {
	message=$1
	shift
	for _ in 1 2 3; do
		before=$(wc -c <"$dir/err")
		"$@" && return
		code=$?
		case $(tail -c "+$((before + 1))" "$dir/err") in
		*"$message") [ -z "$stopped" ] && [ -e "$dir/repeat" ] || break ;;
		*) break ;;
		esac
	done
	return "$code"
}
`, quote(dir), exitCannotBegin, exitRanAlready)
	for i, argv := range lines {
		var words []string
		if message := steps[i].RepeatOn; message != "" {
			words = append(words, "retry", quote(message))
		}
		for _, word := range argv {
			words = append(words, quote(word))
		}
		fmt.Fprintf(&b, "\nbegin %d\n%s || end $?\n", i+1, strings.Join(words, " "))
	}
	b.WriteString("\nend 0\n")
	return b.String()
}

// quote quotes s as one shell word.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
