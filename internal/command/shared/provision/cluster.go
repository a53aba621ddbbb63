package provision

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/platform"
	"virtlvm/internal/peer/hosts"
)

// callPlatform answers with a platform.Host.
var callPlatform = api.PeerCall[api.None, platform.Host]{Path: "/v1/peer/platform"}

// PeerRoutes lists the requests that this package answers for other hosts.
func PeerRoutes(d deps.Deps) []api.PeerRoute {
	return []api.PeerRoute{callPlatform.Handle(Base{d}.platform), callImport.Handle(Base{d}.answerImport)}
}

func (k Base) platform(ctx context.Context, _ string, _ api.None) (h platform.Host, err error) {
	h, err = k.Virt.Platform(ctx)
	if err != nil {
		return h, err
	}
	h.Cgroups = platform.ReadCgroups(k.Resolver.Root)
	h.NoShaping = platform.MissingForShaping(k.Resolver.Root)
	bridges, _ := filepath.Glob(k.Resolver.Root + "/sys/class/net/*/bridge") // the pattern is valid
	for _, path := range bridges {
		h.Bridges = append(h.Bridges, filepath.Base(filepath.Dir(path)))
	}
	if _, err := os.Stat(k.Resolver.Root + "/sys/class/net/ovs-system"); err == nil {
		res, err := k.Virsh.Run(ctx, run.Cmd{Name: "ovs-vsctl", Args: []string{"--timeout=10", "list-br"}})
		h.Switches = strings.Fields(string(res.Stdout))
		if err != nil { // other networks remain usable
			k.Log.Warn("cannot list the Open vSwitch bridges", "err", err)
		}
	}
	h.Networks, err = k.Virt.ActiveNetworks(ctx)
	return h, err
}

// Cluster is the hosts that a new guest must be able to run on. This host is the first.
type Cluster struct {
	Names []string
	Hosts []platform.Host
	// Warnings name the hosts that were left out, and hardware that limits where the guest can run.
	Warnings []string
}

// Survey asks all hosts what they offer.
func (k Base) Survey(ctx context.Context, live, down []string) (c Cluster, _ error) {
	live = slices.Insert(slices.DeleteFunc(live, func(host string) bool { return host == k.Host }), 0, k.Host)
	answers, missing := hosts.Ask(ctx, hosts.Group{Self: k.Host, Names: live}, k.Peers, callPlatform, k.platform, api.None{})
	here, answered := answers.Of(k.Host)
	if !answered {
		return c, refuse.TimeoutAsRefusal(missing.Of(k.Host))
	}

	leftOut := func(host, why string) {
		c.Warnings = append(c.Warnings, fmt.Sprintf("%s may be unable to run the guest: %s", host, why))
	}
	for _, answer := range answers {
		if answer.Value.Type != "kvm" && here.Type == "kvm" {
			leftOut(answer.Host, "it has no KVM")
			continue
		}
		c.Names = append(c.Names, answer.Host)
		c.Hosts = append(c.Hosts, answer.Value)
	}
	for _, m := range missing {
		leftOut(m.Host, api.OneLine(m.Err.Error()))
	}
	for _, host := range down {
		leftOut(host, "it is down, so it was not checked")
	}
	return c, nil
}

// Lacking lists the hosts that do not satisfy a condition, or returns "".
func (c Cluster) Lacking(ok func(platform.Host) bool) string {
	var names []string
	for i, h := range c.Hosts {
		if !ok(h) {
			names = append(names, c.Names[i])
		}
	}
	return strings.Join(names, " and ")
}

// adviseStart returns the commands that start a libvirt network on the hosts where it is not active.
func (c Cluster) adviseStart(network string) api.Text {
	var commands []api.Text
	for i, h := range c.Hosts {
		if !slices.Contains(h.Networks, network) {
			commands = append(commands, api.Textf("%s", api.AdviseOn(c.Names[i], "virsh net-start %s", network)))
		}
	}
	return command.JoinTexts(commands, " and ")
}

// Check refuses hardware that one of the hosts cannot provide.
func (c Cluster) Check(s Spec) error {
	var problems []string
	if hosts := c.Lacking(func(h platform.Host) bool { return h.UEFI || !s.UEFI }); hosts != "" {
		problems = append(problems, "libvirt on "+hosts+" has no UEFI firmware; install the package ovmf or edk2-ovmf")
	}
	if hosts := c.Lacking(func(h platform.Host) bool { return h.TPM || !s.TPM }); hosts != "" {
		problems = append(problems, "libvirt on "+hosts+" cannot emulate a TPM; install the packages swtpm and swtpm-tools")
	}
	if hosts := c.Lacking(func(h platform.Host) bool { return h.MaxCPUs == 0 || s.CPUs <= h.MaxCPUs }); hosts != "" {
		problems = append(problems, fmt.Sprintf("%s cannot run a guest with %d CPUs; specify at most %s",
			hosts, s.CPUs, c.describeMostCPUs()))
	}
	if len(problems) > 0 {
		return refuse.Unsupported("%s", strings.Join(problems, "; also, "))
	}
	return nil
}
