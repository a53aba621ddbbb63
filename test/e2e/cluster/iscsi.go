package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// The addresses at which a host reaches the iSCSI target. QEMU forwards both to a port on this machine's loopback.
const (
	PortalA = "10.0.2.101"
	PortalB = "10.0.2.102"

	targetName = "iqn.2026-01.test.virtlvm:san"
)

// startTarget serves the LUNs with the image's tgtd, which runs on this machine, and returns its port.
func (c *Cluster) startTarget(ctx context.Context, l *launcher) (port int, err error) {
	ports, err := freePorts("tcp", 1)
	if err != nil {
		return 0, err
	}
	command := func(ctx context.Context, program string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, filepath.Join(c.opts.Image, "emulator", program), args...)
		cmd.Env = append(os.Environ(), "TGT_IPC_SOCKET="+filepath.Join(c.opts.Dir, "tgt"))
		return cmd
	}
	if c.target, err = l.start(command(context.WithoutCancel(ctx), "tgtd", "-f", "--iscsi", "portal=127.0.0.1:"+strconv.Itoa(ports[0]))); err != nil {
		return 0, err
	}
	steps := [][]string{strings.Fields("-o new -m target -T " + targetName), strings.Fields("-o bind -m target -I 127.0.0.1")}
	for i, name := range lunFiles() {
		steps = append(steps, append(strings.Fields("-o new -m logicalunit --blocksize 4096 -l "+strconv.Itoa(i+1)), "-b", filepath.Join(c.opts.Dir, name)))
	}
	for _, step := range steps {
		if err := Eventually(ctx, 30*time.Second, func() error {
			if out, err := command(ctx, "tgtadm", append([]string{"-L", "iscsi", "-t", "1"}, step...)...).CombinedOutput(); err != nil {
				return fmt.Errorf("cannot configure the iSCSI target: %w: %s", err, out)
			}
			return nil
		}); err != nil {
			return 0, err
		}
	}
	return ports[0], nil
}

// CutPaths resets a host's connections to iSCSI portals and keeps it from reconnecting.
func (h *Host) CutPaths(ctx context.Context, portals ...string) error {
	_, err := h.Must(ctx, "set -e; for p in "+strings.Join(portals, " ")+"; do ip route add unreachable $p; ss -K dst $p; done")
	return err
}

// RestorePaths undoes CutPaths.
func (h *Host) RestorePaths(ctx context.Context) error {
	_, err := h.Must(ctx, "ip route flush type unreachable")
	return err
}
