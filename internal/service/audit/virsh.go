package audit

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"virtlvm/internal/libvirt/clients"
)

// virsh is a running virsh process.
type virsh struct {
	pid  int
	uid  uint32
	args clients.CommandLine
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
		p := virsh{pid: pid, args: clients.ParseCommandLine(read("cmdline")), ours: ourUnit.MatchString(read("cgroup"))}
		_, ids, _ := strings.Cut(read("status"), "\nUid:")
		if _, err := fmt.Sscan(ids, &p.uid); err == nil {
			all = append(all, p)
		}
	}
	return all
}

var ourUnit = regexp.MustCompile(`(?m)/virtlvm[^/]*\.service$`)
