package placement

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/platform"
)

// Hypervisor is the part of rpc.Virt that describes a host's hardware.
type Hypervisor interface {
	Provides(context.Context, platform.Virtual) error
	TryStart(context.Context, platform.Virtual) error
	Platform(context.Context) (platform.Host, error)
}

// hardwareCheck returns a function that lists the hardware that this host lacks. It asks libvirt once for equal guests.
func (l Local) hardwareCheck(ctx context.Context) func(platform.Needs) []string {
	asked := map[platform.Virtual]error{}
	return func(n platform.Needs) (problems []string) {
		if _, known := asked[n.Virtual]; !known && !l.Offline {
			asked[n.Virtual] = l.Hypervisor.Provides(ctx, n.Virtual)
		}
		if err := asked[n.Virtual]; err != nil {
			problems = append(problems, err.Error())
		}
		if n.TrialCPU != "" || (n.Trial && !l.Offline) {
			n.CPU = cmp.Or(n.TrialCPU, n.CPU)
			if err := l.Hypervisor.TryStart(ctx, n.Virtual); err != nil {
				problems = append(problems, err.Error())
			}
		}
		if n.DependsOnHost() && !l.Offline {
			host, unread := l.Hypervisor.Platform(ctx)
			tolerate.Log(ctx, "read the capabilities of this host", unread) // libvirt decides then
			problems = append(problems, host.Lacks(n)...)
		}
		for _, d := range n.Devices {
			if !l.has(d) {
				problems = append(problems, fmt.Sprintf("it lacks the guest's %s", d.Name))
			}
		}
		return problems
	}
}

func (l Local) has(d platform.Device) bool {
	root := l.Host.Resolver.Root
	if d.Product == "" {
		_, err := os.Stat(root + d.Path)
		return err == nil
	}
	files, _ := filepath.Glob(root + "/sys/bus/usb/devices/*/uevent") // the pattern is valid
	return slices.ContainsFunc(files, func(file string) bool {
		text, _ := os.ReadFile(file) //nolint:errcheck // the device may have been unplugged
		return strings.Contains(string(text), d.Product)
	})
}

// liveNeeds returns the hardware of a guest that runs here. A CPU that is passed through needs all that this host's has.
// A CPU that fails the comparison even here cannot be judged by it.
func (l Local) liveNeeds(ctx context.Context, definition []byte) platform.Needs {
	n := platform.NeedsOf(definition)
	if n.Passthrough {
		host, unread := l.Hypervisor.Platform(ctx)
		tolerate.Warn(ctx, "determine the CPU of this host", unread)
		n.CPU = host.CPU
	}
	if n.CPU != "" && l.Hypervisor.Provides(ctx, n.Virtual) != nil {
		n.CPU = ""
	}
	return n
}

// Live describes a guest that runs here, by its live definition, for the evaluation of other hosts.
func (l Local) Live(ctx context.Context, name string, definition []byte) Guest {
	n := l.liveNeeds(ctx, definition)
	dom, err := domain.Parse(definition)
	g := Guest{Name: name, Definition: definition, CPU: &n.CPU, Connected: err == nil && len(l.Uplinks.Down(ctx, dom.Links)) == 0}
	if n.Type == "kvm" {
		g.Vendor = l.vendor(ctx)
	}
	return g
}
