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
	if c.target, err = l.start(c.tgt(context.WithoutCancel(ctx), "tgtd", "-f", "--iscsi", "portal=127.0.0.1:"+strconv.Itoa(ports[0]))); err != nil {
		return 0, err
	}
	err = c.tgtadm(ctx, "-o new -m target -T "+targetName)
	if err == nil {
		err = c.tgtadm(ctx, "-o bind -m target -I 127.0.0.1")
	}
	for i, name := range lunFiles() {
		if err == nil {
			err = c.export(ctx, i+1, filepath.Join(c.opts.Dir, name))
		}
	}
	return ports[0], err
}

func (c *Cluster) tgt(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(c.opts.Image, "emulator", program), args...)
	cmd.Env = append(os.Environ(), "TGT_IPC_SOCKET="+filepath.Join(c.opts.Dir, "tgt"))
	return cmd
}

func (c *Cluster) tgtadm(ctx context.Context, words string, more ...string) error {
	return Eventually(ctx, 30*time.Second, func() error {
		if out, err := c.tgt(ctx, "tgtadm", append(strings.Fields("-L iscsi -t 1 "+words), more...)...).CombinedOutput(); err != nil {
			return fmt.Errorf("cannot configure the iSCSI target: %w: %s", err, out)
		}
		return nil
	})
}

func (c *Cluster) export(ctx context.Context, lun int, file string) error {
	return c.tgtadm(ctx, "-o new -m logicalunit --blocksize 4096 -l "+strconv.Itoa(lun), "-b", file)
}

// SetLUN creates or enlarges a LUN without telling the hosts. It must be idle, because tgt reads the size only at an export.
func (c *Cluster) SetLUN(ctx context.Context, lun int, size int64) error {
	file := filepath.Join(c.opts.Dir, fmt.Sprintf("san%d.raw", lun))
	_, err := os.Stat(file)
	if err == nil {
		err = c.tgtadm(ctx, "-o delete -m logicalunit -l "+strconv.Itoa(lun))
	} else {
		err = os.WriteFile(file, nil, 0o600)
	}
	if err != nil {
		return err
	}
	if err := os.Truncate(file, size); err != nil {
		return err
	}
	return c.export(ctx, lun, file)
}

// CutPaths resets a host's connections to iSCSI portals and keeps it from reconnecting.
func (h *Host) CutPaths(ctx context.Context, portals ...string) error {
	_, err := h.Must(ctx, "set -e; for p in "+strings.Join(portals, " ")+"; do ip route add unreachable $p; ss -K dst $p; done")
	return err
}

// SilencePaths drops the packets between a host and all portals, so that only timeouts end its connections.
func (h *Host) SilencePaths(ctx context.Context) error {
	_, err := h.Must(ctx, `nft 'add table ip silence
add chain ip silence in { type filter hook input priority 0; }; add rule ip silence in tcp sport 3260 drop
add chain ip silence out { type filter hook output priority 0; }; add rule ip silence out tcp dport 3260 drop'`)
	return err
}

// RestorePaths undoes CutPaths and SilencePaths.
func (h *Host) RestorePaths(ctx context.Context) error {
	_, err := h.Must(ctx, "ip route flush type unreachable && nft 'add table ip silence; delete table ip silence'")
	return err
}
