package audit

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// virsh is a running virsh process.
type virsh struct {
	pid  int
	uid  uint32
	args []string
	ours bool // virtlvmd or one of its jobs has started it
}

// virshProcesses lists them. libvirt does not tell its hook who the client is, but virsh waits for the hook.
func (l *Log) virshProcesses() (all []virsh) {
	entries, _ := os.ReadDir(l.Proc) //nolint:errcheck // then the user is unknown
	for _, e := range entries {
		read := func(file string) string {
			text, _ := os.ReadFile(filepath.Join(l.Proc, e.Name(), file)) //nolint:errcheck // it may have exited
			return string(text)
		}
		pid, err := strconv.Atoi(e.Name())
		if err != nil || read("comm") != "virsh\n" {
			continue
		}
		p := virsh{pid: pid, args: strings.Split(read("cmdline"), "\x00"), ours: ourUnit.MatchString(read("cgroup"))}
		_, ids, _ := strings.Cut(read("status"), "\nUid:")
		if _, err := fmt.Sscan(ids, &p.uid); err == nil {
			all = append(all, p)
		}
	}
	return all
}

var ourUnit = regexp.MustCompile(`(?m)/virtlvm[^/]*\.service$`)

// runs reports whether the command line has one of the verbs, and names a guest. Some verbs take only a file.
func (p virsh) runs(verbs []string, guest, uuid string) bool {
	words := slices.Concat(p.args, strings.FieldsFunc(strings.Join(p.args, " "), func(r rune) bool {
		return strings.ContainsRune(" \n;=", r)
	}))
	named := slices.Contains(words, guest) || uuid != "" && slices.Contains(words, uuid)
	return slices.ContainsFunc(verbs, func(verb string) bool {
		return slices.Contains(words, verb) && (named || verb == "create" || verb == "restore")
	})
}
