package command

import "strings"

// JobID returns the ID of one of several jobs of a command. part consists of letters and digits.
func JobID(key, part string) string { return key + "." + part }

// KeyOfJob returns the key of the command to which a job belongs.
func KeyOfJob(id string) string {
	if dot := strings.LastIndexByte(id, '.'); dot > strings.LastIndexByte(id, '-') {
		return id[:dot]
	}
	return id
}
