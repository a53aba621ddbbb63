// Package jobstep implements the steps of jobs for which no external program exists.
package jobstep

import (
	"virtlvm/internal/model"
)

// sameName is $0 of sameScript, for those who look at processes.
const sameName = "virtlvm-same"

// sameScript ends with an error unless each device has the device-mapper uuid that follows it: hours may have
// passed since the volumes were taken, and a name that is free can be another volume's by now.
const sameScript = `while [ $# -gt 0 ]; do
	at=$(stat -L -c '%t %T' "$1") || exit
	read -r is <"/sys/dev/block/$((0x${at% *})):$((0x${at#* }))/dm/uuid" || exit
	if [ "$is" != "$2" ]; then
		echo "$1 is another volume now ($is)" >&2
		exit 1
	fi
	shift 2
done`

// SameStep is the command line that looks whether volumes still have their names.
func SameStep(vols ...model.Volume) []string {
	argv := []string{"sh", "-c", sameScript, sameName}
	for _, v := range vols {
		argv = append(argv, "/dev/"+v.Name(), v.ID.DMUUID())
	}
	return argv
}
