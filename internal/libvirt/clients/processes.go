package clients

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/prometheus/procfs"
)

type process struct {
	name   string
	parent int
}

// processes are those of a host, by PID.
type processes map[int]process

func readProcesses(proc string) (processes, error) {
	fs, err := procfs.NewFS(proc)
	if err != nil {
		return nil, fmt.Errorf("cannot list the processes: %w", err)
	}
	listed, err := fs.AllProcs()
	if err != nil {
		return nil, fmt.Errorf("cannot list the processes: %w", err)
	}

	all := processes{}
	for _, p := range listed {
		stat, err := p.Stat()
		if err != nil {
			continue // it has exited
		}
		all[p.PID] = process{name: stat.Comm, parent: stat.PPID}
	}
	return all, nil
}

// descends reports whether a process is the ancestor or one of its descendants.
func (all processes) descends(pid, ancestor int) bool {
	for range len(all) { // a PID that was reused during the listing could form a cycle
		p, exists := all[pid]
		if !exists {
			return false
		}
		if pid == ancestor {
			return true
		}
		pid = p.parent
	}
	return false
}

func (all processes) describe(pid int) string {
	p, exists := all[pid]
	if !exists {
		return "another client"
	}
	return fmt.Sprintf("%q (pid %d)", p.name, pid)
}

func readCommandLine(proc string, pid int) CommandLine {
	text, _ := os.ReadFile(filepath.Join(proc, strconv.Itoa(pid), "cmdline")) //nolint:errcheck // a process that has exited asks for nothing
	return ParseCommandLine(string(text))
}

// lacksLibguestfs reports whether a process is known not to have loaded that library.
func lacksLibguestfs(proc string, pid int) bool {
	mapped, err := os.ReadFile(filepath.Join(proc, strconv.Itoa(pid), "maps"))
	return err == nil && !bytes.Contains(mapped, []byte("/libguestfs.so"))
}
