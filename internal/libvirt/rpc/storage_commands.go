package rpc

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Activation is a running LVM command with which the storage driver activates volumes.
type Activation struct {
	PID int
	VG  string
	LV  string // the new volume; empty for a pool start, which activates all volumes
}

// Activations finds such commands among the children of the storage driver's process in proc.
func (s *Storage) Activations(proc fs.FS) (all []Activation) {
	driver, err := os.ReadFile(filepath.Join(s.virt.o.Dir, "storage/driver.pid"))
	if err != nil {
		return nil
	}
	// Threads and processes can exit at any time, and then read as empty.
	read := func(name string) string {
		data, _ := fs.ReadFile(proc, name) //nolint:errcheck // the process may have exited
		return strings.TrimRight(string(data), "\x00\n")
	}
	dir := strings.TrimSpace(string(driver))
	if name := read(dir + "/comm"); name != "libvirtd" && name != "virtstoraged" {
		return nil
	}
	threads, _ := fs.ReadDir(proc, dir+"/task") //nolint:errcheck // the process may have exited
	for _, thread := range threads {
		for child := range strings.FieldsSeq(read(path.Join(dir, "task", thread.Name(), "children"))) {
			if a := parseActivation(strings.Split(read(child+"/cmdline"), "\x00")); a.VG != "" {
				a.PID, _ = strconv.Atoi(child) //nolint:errcheck // the kernel writes numbers
				all = append(all, a)
			}
		}
	}
	return all
}

// parseActivation recognizes the command lines of libvirt's storage_backend_logical.c.
func parseActivation(argv []string) Activation {
	argv = slices.DeleteFunc(argv, func(arg string) bool { return arg == "--yes" }) // follows the VG
	if len(argv) == 0 {
		return Activation{}
	}
	last := argv[len(argv)-1]
	switch program := path.Base(argv[0]); {
	case program == "vgchange" && len(argv) == 3 && argv[1] == "-aly":
		return Activation{VG: last}
	case program == "lvcreate" && len(argv) > 3 && argv[1] == "--name":
		vg, _, _ := strings.Cut(strings.TrimPrefix(last, "/dev/"), "/") // a snapshot names the path of its origin
		return Activation{VG: vg, LV: argv[2]}
	}
	return Activation{}
}
