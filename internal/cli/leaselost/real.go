package leaselost

import (
	"errors"
	"syscall"
	"time"

	"virtlvm/internal/base/run"
	"virtlvm/internal/san/lvm"
)

// New returns a Stopper for this host. outDir is a memory-backed directory for program output.
func New(outDir string, say func(string, ...any)) *Stopper {
	return &Stopper{
		Runner: run.NewExec(run.ExecOptions{OutDir: outDir, Grace: time.Second}),
		Sys:    "/sys", Proc: "/proc", Kill: kill, DeviceOf: lvm.DeviceOf, Pause: 200 * time.Millisecond, Say: say,
	}
}

func kill(pid int) error {
	err := syscall.Kill(pid, syscall.SIGKILL)
	if errors.Is(err, syscall.ESRCH) {
		return nil
	}
	return err
}
