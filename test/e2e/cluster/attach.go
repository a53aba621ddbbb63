package cluster

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
)

// Attach uses the hosts that another run holds in opts.Dir, through its ssh connections. Such hosts cannot be
// powered off or booted.
func Attach(ctx context.Context, opts Options) (*Cluster, error) {
	host := func(name string, id int) *Host {
		// ssh needs a valid port, but uses only the control socket.
		return &Host{Name: name, ID: id, attached: true, log: opts.Log, machine: &machine{id: id, image: opts.Image, dir: opts.Dir, ssh: 1}}
	}
	c := &Cluster{A: host("kvm-a", 1), B: host("kvm-b", 2), opts: opts}
	return c, c.Both(func(h *Host) error {
		if out, err := exec.CommandContext(ctx, "ssh", h.sshArgs("-O", "check", "root@127.0.0.1")...).CombinedOutput(); err != nil {
			return fmt.Errorf("no run holds %s in %s: %s", h.Name, opts.Dir, out)
		}
		return nil
	})
}

var errAttached = errors.New("this scenario controls the power of a host and cannot run with E2E_ATTACH")
