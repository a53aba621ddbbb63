package leaselost

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// stopPrograms returns nil if no LVM program can replace an error table of vg. One that got its locks before they were lost
// would do so as soon as the storage returns. Programs that name vg are killed; those that may only concern it are awaited.
func (s *Stopper) stopPrograms(vg string, said map[string]bool) error {
	entries, err := os.ReadDir(s.Proc)
	if err != nil {
		return fmt.Errorf("cannot list processes: %w", err)
	}
	var remaining error
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		// The command line becomes empty once a process can make no more system calls.
		cmdline, err := os.ReadFile(filepath.Join(s.Proc, e.Name(), "cmdline"))
		if err != nil && !gone(err) {
			return fmt.Errorf("cannot inspect process %d: %w", pid, err)
		}
		name, args := lvmCommand(string(cmdline))
		if !loadsTables(name, args) {
			continue
		}
		program := fmt.Sprintf("%s (pid %d)", name, pid)
		if slices.ContainsFunc(args, func(arg string) bool { return namesGroup(arg, vg) }) {
			if err := s.Kill(pid); err != nil {
				return fmt.Errorf("cannot kill %s: %w", program, err)
			}
			s.once(said, "killed %s", program)
		} else if slices.ContainsFunc(args, isVolumeName) { // of another VG
			continue
		}
		remaining = errors.Join(remaining, fmt.Errorf("%s is still running and could reconnect a volume", program))
	}
	return remaining
}

// lvmCommand splits a command line of the form "lvchange ARGS" or "lvm lvchange ARGS".
func lvmCommand(cmdline string) (name string, args []string) {
	args = strings.Split(cmdline, "\x00")
	if filepath.Base(args[0]) == "lvm" && len(args) > 1 {
		args = args[1:]
	}
	return filepath.Base(args[0]), args[1:]
}

// loadsTables excludes queries and deactivations, which often hang on the lost storage and are no reason for a reset.
func loadsTables(name string, args []string) bool {
	switch name {
	case "lvchange", "vgchange":
		return !slices.ContainsFunc(args, func(arg string) bool { return arg == "-an" || arg == "--lockstart" || arg == "--lockstop" })
	case "lvconvert", "lvcreate", "lvextend", "lvpoll", "lvreduce", "lvremove", "lvrename", "lvresize",
		"pvmove", "vgmknodes", "vgreduce", "vgrename":
		return true
	}
	return false
}

func namesGroup(arg, vg string) bool {
	group, _, _ := strings.Cut(strings.TrimPrefix(arg, "/dev/"), "/")
	return group == vg
}

// isVolumeName recognises VG/LV, but not a path or a setting.
func isVolumeName(arg string) bool {
	return strings.Index(arg, "/") > 0 && !strings.ContainsAny(arg, "= ")
}
