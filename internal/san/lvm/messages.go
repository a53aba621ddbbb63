package lvm

import (
	"regexp"
	"strings"
)

var (
	// LVM applies --config by reloading its configuration before the command and again after
	// it. Outside that span the site's log/verbose is in effect.
	verboseStart = regexp.MustCompile(`\A(?s:.*)(Reloading config files|log/(syslog|level|silent|verbose) .*)\n`)
	verboseEnd   = regexp.MustCompile(`(?m)^.*(Logging initialised at |log/\w+ contains a value |not found in config: defaulting to |Setting \w+/\w+ to )(?s:.*)`)
	// Following this advice gives a guest a disk with holes, or deletes the volume.
	unsafeAdvice = regexp.MustCompile(` *((Use|Try) '--activationmode .*|and --activationmode partial was not specified|See vgreduce --removemissing.*)`)
)

// Messages returns what an LVM command's stderr says about the command itself, without
// start-up logging and without advice to use or remove incomplete volumes.
func Messages(stderr string) string {
	if strings.Contains(stderr, "Reloading config files") {
		stderr = verboseEnd.ReplaceAllString(verboseStart.ReplaceAllString(stderr, ""), "")
	}
	return unsafeAdvice.ReplaceAllString(stderr, "")
}
