// Package uplink determines whether the networks of guests are connected beyond this host. It reads sysfs and libvirt's
// files, and sends no packet.
package uplink

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/beevik/etree"

	"virtlvm/internal/base/run"
	"virtlvm/internal/libvirt/domain"
)

// State describes a link. The zero value is that of one without an uplink by design, such as a NAT network.
type State struct {
	Up, Down bool
	// Failed lists the interfaces below it that do not work. If it is up, it has lost redundancy.
	Failed []string
	// Changes counts how often its interfaces have gained or lost their carrier, which reveals a flap between two reads.
	Changes int
}

// Reader reads the links of one host. It is safe for concurrent use.
type Reader struct {
	Root   string // prefix of paths; empty on a real host
	Runner run.Runner

	connected sync.Map // names of the devices that have had an uplink, which may since have vanished
}

// Of returns the state of a link.
func (r *Reader) Of(ctx context.Context, l domain.Link) State {
	if !l.Network {
		return r.device(ctx, l.Name, 0)
	}
	return r.any(ctx, r.devicesOf(l.Name), 0)
}

// Down returns the names of the links that have lost their uplink. A nil Reader finds none.
func (r *Reader) Down(ctx context.Context, links []domain.Link) (names []string) {
	for _, l := range links {
		if r != nil && r.Of(ctx, l).Down {
			names = append(names, l.String())
		}
	}
	return names
}

// devicesOf returns the interfaces to which a virtual network forwards.
func (r *Reader) devicesOf(network string) (all []string) {
	doc, file := etree.NewDocument(), filepath.Base(network)+".xml"
	if doc.ReadFromFile(r.Root+"/run/libvirt/network/"+file) != nil && doc.ReadFromFile(r.Root+"/etc/libvirt/qemu/networks/"+file) != nil {
		return nil
	}
	for _, e := range doc.FindElements("//network/forward/interface") {
		all = append(all, e.SelectAttrValue("dev", ""))
	}
	if bridge := doc.FindElement("//network/bridge"); bridge != nil && doc.FindElement("//network/forward[@mode='bridge']") != nil {
		all = append(all, bridge.SelectAttrValue("name", ""))
	}
	return all
}

// any is up if one of the devices is.
func (r *Reader) any(ctx context.Context, devices []string, depth int) (s State) {
	for _, name := range devices {
		lower := r.device(ctx, name, depth)
		s.Up, s.Down, s.Failed = s.Up || lower.Up, s.Down || lower.Down, append(s.Failed, lower.Failed...)
		s.Changes += lower.Changes
	}
	s.Down = s.Down && !s.Up
	return s
}

func (r *Reader) device(ctx context.Context, name string, depth int) (s State) {
	const maxDepth = 8 // the kernel's limit for stacked devices
	lower, isSwitch := r.below(ctx, name)
	switch {
	case depth > maxDepth:
	case len(lower) > 0:
		s = r.any(ctx, lower, depth+1)
	case !isSwitch && r.has(name, ""):
		s.Up = true
		s.Changes, _ = strconv.Atoi(r.read(name, "carrier_changes")) //nolint:errcheck // a device that has vanished has none
	}
	if _, was := r.connected.Load(name); s.Up && !r.works(name, isSwitch) || !s.Up && !s.Down && was {
		s = State{Down: true, Failed: append(s.Failed, name), Changes: s.Changes}
	}
	if s.Up || s.Down {
		r.connected.Store(name, true)
	}
	return s
}

// works ignores the carrier of a bridge, which its guests provide.
func (r *Reader) works(name string, isSwitch bool) bool {
	if isSwitch {
		flags, _ := strconv.ParseUint(r.read(name, "flags"), 0, 32) //nolint:errcheck // a device that has vanished is down
		return flags&1 != 0 || !r.has(name, "bridge")               // Open vSwitch forwards although its own interface is down
	}
	return r.read(name, "carrier") == "1" && r.read(name, "bonding_slave/mii_status") != "down" && !r.lacpFailed(name)
}

// lacpFailed recognizes a member of an 802.3ad bond that has a carrier, but whose switch port does not take part.
func (r *Reader) lacpFailed(name string) bool {
	// Bits of the actor's state in IEEE 802.1AX.
	const (
		collectingAndDistributing = 0x30
		defaultedOrExpired        = 0xc0
	)
	state, err := strconv.Atoi(r.read(name, "bonding_slave/ad_actor_oper_port_state"))
	if err != nil { // the bond has another mode
		return false
	}
	isStandby := r.read(name, "bonding_slave/ad_aggregator_id") != r.read(name, "master/bonding/ad_aggregator")
	if isStandby {
		return state&defaultedOrExpired != 0
	}
	return state&collectingAndDistributing != collectingAndDistributing
}

// below returns the members of a bond, the parent of a VLAN, or the ports of a bridge that lead out of the host.
func (r *Reader) below(ctx context.Context, name string) (lower []string, isSwitch bool) {
	entries, _ := os.ReadDir(r.path(name, "")) //nolint:errcheck // a missing device has none
	for _, e := range entries {
		if member, ok := strings.CutPrefix(e.Name(), "lower_"); ok {
			lower = append(lower, member)
		}
	}
	if isSwitch = r.has(name, "bridge"); !isSwitch && len(lower) == 0 && r.has("ovs-system", "") && !r.has(name, "device") {
		out, err := r.Runner.Run(ctx, run.Cmd{Name: "ovs-vsctl", Args: []string{"--timeout=2", "--", "list-ifaces", name}})
		lower, isSwitch = strings.Fields(string(out.Stdout)), err == nil
	}
	if !isSwitch {
		return lower, false
	}
	lower = slices.DeleteFunc(lower, func(port string) bool { return r.has(port, "tun_flags") || !r.has(port, "") })
	if others := slices.DeleteFunc(slices.Clone(lower), r.isVirtual); len(others) > 0 {
		return others, true
	}
	return lower, true
}

// isVirtual recognizes a port such as that of a container, which is no uplink beside a real one.
func (r *Reader) isVirtual(name string) bool {
	stacked, _ := filepath.Glob(r.path(name, "lower_*")) // the name of an interface that exists is a valid pattern
	return len(stacked) == 0 && !r.has(name, "device") && !r.has(name, "bonding")
}

func (r *Reader) path(device, file string) string {
	return filepath.Join(r.Root, "/sys/class/net", filepath.Base(device), file)
}

func (r *Reader) has(device, file string) bool {
	_, err := os.Stat(r.path(device, file))
	return err == nil
}

func (r *Reader) read(device, file string) string {
	text, _ := os.ReadFile(r.path(device, file)) //nolint:errcheck // an interface that is down has no carrier to read
	return strings.TrimSpace(string(text))
}
