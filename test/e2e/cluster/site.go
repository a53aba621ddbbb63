package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// NewSite boots two further hosts, SITE-a and SITE-b, with a network and an empty SAN of their own. Hosts with a kernel keep
// those names only until they reboot. The caller closes the cluster.
func (c *Cluster) NewSite(ctx context.Context, site string) (*Cluster, error) {
	opts := c.opts
	opts.site, opts.Dir, opts.ThirdHost = site, c.opts.Dir+"-"+site, false
	err := os.Mkdir(opts.Dir, 0o755)
	if err == nil && c.Profile.Container {
		err = os.Link(filepath.Join(c.opts.Dir, "sanfake"), filepath.Join(opts.Dir, "sanfake"))
	}
	if err != nil {
		return nil, err
	}
	other, err := Start(ctx, opts)
	if err != nil {
		return nil, err
	}
	return other, other.All(func(h *Host) error {
		_, err := h.Must(ctx, fmt.Sprintf(`set -e; hostname %s
for f in /etc/hosts /etc/hostname /root/.ssh/known_hosts /etc/sanlock/sanlock.conf; do
	[ ! -e $f ] || sed -i s/kvm-/%s-/ $f
done`, h.Name, site))
		return err
	})
}

// ReplicateTo copies the first LUN to another site, as a storage array would. It needs hosts with a kernel.
func (c *Cluster) ReplicateTo(ctx context.Context, other *Cluster) error {
	lun := lunFiles()[0]
	out, err := exec.CommandContext(ctx, "cp", "--sparse=always", filepath.Join(c.opts.Dir, lun),
		filepath.Join(other.opts.Dir, lun)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("cannot replicate the LUN: %s: %w", out, err)
	}
	return nil
}
