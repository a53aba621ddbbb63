package cluster

import (
	"fmt"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
)

func (m *machine) tap(nic int) string { return fmt.Sprintf("host%d-eth%d", m.id, nic) }

// wireBridges connects the hosts by two bridges, one for the harness and one for the cluster. It moves the launcher into
// a new network namespace, which the hosts and their ssh connections inherit and which ends with them.
func (c *Cluster) wireBridges() error {
	var batch strings.Builder
	for nic := range 2 {
		fmt.Fprintf(&batch, "link add br%d address 52:54:00:e2:e%[1]d:ff up type bridge\n", nic)
		for _, h := range c.Hosts() {
			if c.Profile.UML { // a container adds its own links at each boot
				fmt.Fprintf(&batch, "tuntap add %s mode tap\nlink set %[1]s master br%d up\n", h.machine.tap(nic), nic)
			}
		}
	}
	batch.WriteString("address add 10.0.2.2/24 dev br0\n")
	return c.A.launch.do(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("cannot create the hosts' network namespace: %w", err)
		}
		ip := exec.Command("ip", "-batch", "-")
		ip.Stdin = strings.NewReader(batch.String())
		if out, err := ip.CombinedOutput(); err != nil {
			return fmt.Errorf("cannot create the hosts' network: %w: %s", err, out)
		}
		return nil
	})
}
