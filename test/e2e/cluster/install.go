package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Debs are the packages of two versions of virtlvm.
type Debs struct{ Old, New string }

// Install puts the package on all hosts, enables the gate and proves that libvirt calls its hook. What the
// package said on each host is in Host.InstallLog.
func (c *Cluster) Install(ctx context.Context, deb string) error {
	return c.All(func(h *Host) error {
		// libvirtd ends by itself after two minutes without a client, and this may take longer.
		if _, err := h.Must(ctx, "systemd-run --quiet --unit=e2e-client virsh event --all --loop; virsh version"); err != nil {
			return err
		}
		var err error
		if h.InstallLog, err = h.InstallDeb(ctx, deb); err != nil {
			return err
		}
		// libvirtd finds its first hook only at a start or reload. The package restarts it for the gate, or asks for a reload.
		isRestarted := strings.Contains(h.InstallLog, "Restart libvirt")
		if !isRestarted && !strings.Contains(h.InstallLog, "systemctl reload "+h.Libvirt()) {
			return fmt.Errorf("the package neither restarts libvirt on %s nor asks for a reload: %s", h.Name, h.InstallLog)
		}
		// An ssh log-in between two emulated hosts can take ten seconds.
		if _, err := h.Must(ctx, `printf '[peers]\nconnect_timeout = "20s"\n' >/etc/virtlvm/virtlvm.toml
systemctl stop e2e-client; systemctl reset-failed e2e-client 2>/dev/null; systemctl reload virtlvmd `+h.Libvirt()); err != nil {
			return err
		}
		if err := h.EnableGate(ctx); err != nil {
			return err
		}
		return h.ProveHook(ctx)
	})
}

// EnableGate turns the gate on, if the installed release has one.
func (h *Host) EnableGate(ctx context.Context) error {
	_, err := h.Must(ctx, "test ! -e /usr/sbin/virtlvm-gate || virtlvm setup --gate on --yes")
	return err
}

// PackagePath is where InstallDeb leaves the package on a host.
const PackagePath = "/var/cache/virtlvm.package"

// InstallDeb installs or upgrades to a package and returns what dpkg printed. It keeps an edited configuration file,
// where dpkg would otherwise prompt. With Profile.RHEL, rpm installs the .rpm of the same name instead.
func (h *Host) InstallDeb(ctx context.Context, deb string) (string, error) {
	install := "DEBIAN_FRONTEND=noninteractive dpkg --force-confold -i "
	if h.profile.RHEL {
		deb, install = strings.TrimSuffix(deb, ".deb")+".rpm", "rpm --noplugins --nodeps -U "
	}
	f, err := os.Open(deb)
	if err != nil {
		return "", fmt.Errorf("no package: %w", err)
	}
	defer f.Close()
	if r, err := h.RunInput(ctx, "cat >"+PackagePath, f); err != nil || r.Exit != 0 {
		return "", fmt.Errorf("cannot copy the package to %s: %s: %w", h.Name, r.Output(), err)
	}
	return h.Must(ctx, install+PackagePath+" 2>&1")
}

// ProveHook starts and ends a guest without disks and looks for its calls in the daemon's
// records.
func (h *Host) ProveHook(ctx context.Context) error {
	g := Guest{Name: "hook-probe"}
	if err := h.Define(ctx, g); err != nil {
		return err
	}
	start, err := h.Virsh(ctx, "start", g.Name)
	if err != nil {
		return err
	}
	if err := h.RemoveGuest(ctx, g.Name); err != nil {
		return err
	}
	if start.Exit != 0 {
		return fmt.Errorf("a guest without disks does not start on %s: %s", h.Name, start.Output())
	}
	return Eventually(ctx, 20*time.Second, func() error {
		var records []api.HookRecord
		if err := h.Ask(ctx, &records, "hooks", "--guest", g.Name); err != nil {
			return err
		}
		seen := map[string]bool{}
		for _, r := range records {
			seen[r.Op] = true
		}
		for _, op := range []string{"prepare", "started", "release"} {
			if !seen[op] {
				return fmt.Errorf("libvirt on %s did not call the hook with %q", h.Name, op)
			}
		}
		return nil
	})
}

// Ask runs a subcommand of virtlvm with --json on the host and decodes its answer. The
// exit code says more than yes or no (`status` has one for "problems"): only an answer
// that is not JSON is an error.
func (h *Host) Ask(ctx context.Context, answer any, args ...string) error {
	words := []string{"virtlvm", "--json"}
	for _, a := range args {
		words = append(words, Quote(a))
	}
	r, err := h.Run(ctx, strings.Join(words, " "))
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(r.Stdout), answer); err != nil {
		return fmt.Errorf("virtlvm %s on %s: exit code %d: %s", strings.Join(args, " "), h.Name, r.Exit, r.Output())
	}
	return nil
}
