package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"virtlvm/test/san"
)

// OpenSAN opens the storage of container hosts. The caller closes it.
func (c *Cluster) OpenSAN() (*san.SAN, error) { return san.Open(filepath.Join(c.opts.Dir, "san")) }

// Path returns the path on this machine of a file of a running container host.
func (h *Host) Path(file string) string {
	return fmt.Sprintf("/proc/%d/root%s", h.qemu.cmd.Process.Pid, file)
}

// BootUnder reboots a container host as the child of a new thread, on which prepare has run. The host thus inherits that thread's
// seccomp filter, in this and all later boots. undo reboots it without the filter.
func (h *Host) BootUnder(ctx context.Context, prepare func() error) (undo func() error, err error) {
	if h.attached || !h.profile.Container {
		return nil, fmt.Errorf("cannot intercept the system calls of %s: use PROFILE=container without E2E_ATTACH", h.Name)
	}
	original := h.launch
	var network *os.File
	err = original.do(func() (err error) {
		network, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	if err != nil {
		return nil, err
	}
	defer network.Close()
	prepared := newLauncher()
	err = prepared.do(func() error { return errors.Join(unix.Setns(int(network.Fd()), unix.CLONE_NEWNET), prepare()) })
	if err != nil {
		return nil, err
	}
	return func() error { return h.rebootWith(ctx, original) }, h.rebootWith(ctx, prepared)
}

func (h *Host) rebootWith(ctx context.Context, l *launcher) error {
	if err := errors.Join(h.Kill(), h.AgeNextBoot()); err != nil {
		return err
	}
	h.launch = l
	if err := h.Boot(ctx); err != nil {
		return err
	}
	return h.StartLockspace(ctx)
}
