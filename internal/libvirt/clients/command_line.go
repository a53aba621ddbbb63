package clients

import (
	"path/filepath"
	"slices"
	"strings"
)

// CommandLine is the argument vector of a process.
type CommandLine []string

// ParseCommandLine reads the content of /proc/PID/cmdline.
func ParseCommandLine(text string) CommandLine { return strings.Split(text, "\x00") }

// words returns the arguments and their parts: virsh accepts several commands in one argument, and options have values.
func (c CommandLine) words() []string {
	isSeparator := func(r rune) bool { return strings.ContainsRune(" \n;=", r) }
	return slices.Concat(c, strings.FieldsFunc(strings.Join(c, " "), isSeparator))
}

func (c CommandLine) names(guest, uuid string) bool {
	words := c.words()
	return slices.Contains(words, guest) || (uuid != "" && slices.Contains(words, uuid))
}

// Runs reports whether the command line of a virsh has one of the verbs, and names a guest. Some verbs take only a file.
func (c CommandLine) Runs(verbs []string, guest, uuid string) bool {
	words := c.words()
	isNamed := c.names(guest, uuid)
	return slices.ContainsFunc(verbs, func(verb string) bool {
		takesFile := verb == "create" || verb == "restore"
		return slices.Contains(words, verb) && (isNamed || takesFile)
	})
}

// The verbs of virsh that start a guest, and those that give a running guest another image.
var (
	startVerbs = []string{"start", "create", "restore", "snapshot-revert"}
	imageVerbs = []string{
		"attach-disk", "attach-device", "update-device", "blockcopy", "blockcommit", "backup-begin", "snapshot-create", "snapshot-create-as",
	}
)

// asksFor reports whether the command line is that of a known tool, and tells it to make a request.
func (c CommandLine) asksFor(r Request) bool {
	isNamed := c.names(r.Guest, r.UUID)
	switch tool := c.tool(); {
	case tool == "virsh" && r.Running:
		return c.Runs(imageVerbs, r.Guest, r.UUID)
	case tool == "virsh":
		return c.Runs(startVerbs, r.Guest, r.UUID)
	case tool == "virt-xml" && r.Running:
		return isNamed && slices.Contains(c, "--update")
	case tool == "virt-xml":
		return isNamed && slices.Contains(c, "--start")
	case r.Running:
		return false
	case tool == "virt-install":
		return isNamed || !c.hasNameOption()
	case tool == "virtlvm":
		return isNamed && slices.Contains(c, "start")
	}
	return false
}

// tool returns the name of the program, or of the script that Python runs.
func (c CommandLine) tool() string {
	for _, argument := range c {
		name := filepath.Base(argument)
		isInterpreter := strings.HasPrefix(name, "python") || strings.HasPrefix(argument, "-")
		if !isInterpreter {
			return name
		}
	}
	return ""
}

// hasNameOption reports whether a virt-install was given the name of its guest. Otherwise it invents one.
func (c CommandLine) hasNameOption() bool {
	words := c.words()
	return slices.Contains(words, "--name") || slices.Contains(words, "-n") || slices.Contains(words, "--reinstall")
}
