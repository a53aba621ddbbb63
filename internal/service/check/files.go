package check

import (
	"io/fs"
	"iter"
	"strconv"
	"strings"

	"virtlvm/internal/base/run"
)

// number reads a file that contains one number. It returns 0 on error.
func number(root fs.FS, path string) int64 {
	data, err := fs.ReadFile(root, path)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(data)), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// line reads a one-line file. It returns "" on error.
func line(root fs.FS, path string) string {
	data, err := fs.ReadFile(root, path)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(data))
}

func fields(s string) iter.Seq[string] { return strings.FieldsSeq(s) }

// processes lists the processes with the given names, from /proc/PID/comm and stat (proc_pid_stat(5)).
func processes(proc fs.FS, names ...string) ([]Process, error) {
	entries, err := fs.ReadDir(proc, ".")
	if err != nil {
		return nil, err
	}
	var all []Process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		name := line(proc, e.Name()+"/comm")
		for _, want := range names {
			if name != want {
				continue
			}
			data, err := fs.ReadFile(proc, e.Name()+"/stat")
			if err != nil {
				continue // the process has exited
			}
			_, start, _ := run.ParseStat(data) //nolint:errcheck // 0 is unknown
			all = append(all, Process{Name: name, PID: pid, Start: start})
		}
	}
	return all, nil
}
