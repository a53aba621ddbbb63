package cluster

import (
	"context"
	"fmt"
	"maps"
	"sort"
	"strings"
	"time"

	"virtlvm/test/fakevirt"
	"virtlvm/test/san"
)

// Guest describes a guest for the invariants.
type Guest struct {
	Name, UUID string
	XML        []byte
	// Needs is the required lock of each volume, "ex" or "sh", by "vg/lv".
	Needs map[string]string
	// Plugged are the further locks that it needs while it has more disks than Disks.
	Plugged map[string]string
	Disks   int
	// Reads are the volumes that no other host may write while it runs: read-only disks and backing volumes.
	Reads map[string]bool
}

// Watch adds guests to those that Unsafe and Unsettled check.
func (c *Cluster) Watch(guests ...Guest) {
	for _, g := range guests {
		c.guests[g.Name] = g
	}
}

// changed records the content of the status files.
func (c *Cluster) changed(host string, change fakevirt.Change) {
	c.watch.Lock()
	defer c.watch.Unlock()
	if c.runs[host] == nil {
		c.runs[host] = map[string]fakevirt.Change{}
	}
	c.follow(host, c.runs[host][change.Guest], change)
	if change.State == "" {
		delete(c.runs[host], change.Guest)
		return
	}
	c.runs[host][change.Guest] = change
}

// QEMU is a guest's QEMU on a host.
type QEMU struct {
	Host    *Host
	Watched Guest
	fakevirt.Change
	open bool // it has its disks open
}

// RunsCPUs reports whether the guest can write.
func (q QEMU) RunsCPUs() bool { return q.open && q.State == "running" }

// Alive lists all QEMUs, sorted by host and guest.
func (c *Cluster) Alive() (all []QEMU) {
	c.watch.Lock()
	defer c.watch.Unlock()
	for host, guests := range c.runs {
		for name, change := range guests {
			h := c.Hosts[host]
			g, watched := c.guests[name]
			if g.Plugged != nil && change.Disks > g.Disks {
				g.Needs = maps.Clone(g.Needs)
				maps.Copy(g.Needs, g.Plugged)
			}
			if watched && h.QEMUs.Alive(change.PID, change.UUID) {
				all = append(all, QEMU{h, g, change, h.QEMUs.HasOpen(change.PID)})
			}
		}
	}
	sort.Slice(all, func(i, j int) bool {
		a, b := all[i], all[j]
		return a.Host.Name < b.Host.Name || a.Host == b.Host && a.Watched.Name < b.Watched.Name
	})
	return all
}

// Unsafe describes a violation of the safety invariants, which must hold at every moment, or returns "". allowed
// reports whether libvirt itself has let two QEMUs run on one volume; see docs/reference/limits.md.
func (c *Cluster) Unsafe(allowed func(a, b QEMU) bool) string {
	table, err := c.Table()
	if err != nil {
		return err.Error()
	}
	return c.UnsafeIn(table, allowed)
}

// UnsafeIn is Unsafe for a given lock table.
func (c *Cluster) UnsafeIn(table map[string][]san.Held, allowed func(a, b QEMU) bool) string {
	if bad := ExclusiveBesideAnother(table); bad != "" {
		return bad
	}
	alive := c.Alive()
	for i, q := range alive {
		if !q.open {
			continue
		}
		has := map[string]san.Held{}
		for _, held := range table[q.Host.Name] {
			has[held.Volume] = held
		}
		for _, volume := range SortedKeys(q.Watched.Needs) {
			if held := has[volume]; !held.Active || held.Lock == "un" || held.Lock == "" {
				return fmt.Sprintf("guest %s has %s open on %s, which is not active and locked there (%+v)", q.Watched.Name, volume, q.Host.Name, held)
			}
		}
		for _, other := range alive[:i] {
			if bad := together(other, q); bad != "" && !allowed(other, q) {
				return bad
			}
		}
	}
	return ""
}

// ExclusiveBesideAnother finds an exclusive lock that coexists with another lock.
func ExclusiveBesideAnother(table map[string][]san.Held) string {
	holders := map[string][]string{}
	ex := map[string]bool{}
	for _, host := range SortedKeys(table) {
		for _, held := range table[host] {
			mode := strings.TrimPrefix(held.Lock, "orphan ")
			if mode == "ex" || mode == "sh" {
				holders[held.Volume] = append(holders[held.Volume], host+" "+held.Lock)
				ex[held.Volume] = ex[held.Volume] || mode == "ex"
			}
		}
	}
	for _, volume := range SortedKeys(holders) {
		if ex[volume] && len(holders[volume]) > 1 {
			return fmt.Sprintf("%s is locked exclusively, and not alone: %s", volume, strings.Join(holders[volume], ", "))
		}
	}
	return ""
}

// together finds a volume that one running QEMU can write while another uses it.
func together(a, b QEMU) string {
	if !a.RunsCPUs() || !b.RunsCPUs() || a.Host == b.Host && a.Watched.Name == b.Watched.Name {
		return ""
	}
	for _, volume := range SortedKeys(a.Watched.Needs) {
		ma, mb := a.Watched.Needs[volume], b.Watched.Needs[volume]
		if ma == "ex" && mb != "" || mb == "ex" && ma != "" {
			return fmt.Sprintf("%s can be written by %s on %s while %s uses it on %s", volume, a.Watched.Name, a.Host.Name,
				b.Watched.Name, b.Host.Name)
		}
	}
	return ""
}

// Unsettled lists deviations from the steady state on the hosts whose daemon runs. In that state, each volume has
// exactly the lock that the local guests need, all commands have ended, and nothing is pending or reported.
func (c *Cluster) Unsettled(ctx context.Context) (all []string) {
	table, err := c.Table()
	if err != nil {
		return []string{err.Error()}
	}
	alive := c.Alive()
	for _, name := range SortedKeys(c.Hosts) {
		h := c.Hosts[name]
		d := h.Daemon()
		if d == nil {
			continue
		}
		bad := func(format string, a ...any) { all = append(all, name+": "+fmt.Sprintf(format, a...)) }
		want := map[string]string{}
		for _, q := range alive {
			for volume, mode := range q.Watched.Needs {
				if q.Host == h && want[volume] != "ex" {
					want[volume] = mode
				}
			}
		}
		for _, held := range table[name] {
			if held.Lock != want[held.Volume] || !held.Active {
				bad("%s is %s (active %v), wanted %q", held.Volume, held.Lock, held.Active, want[held.Volume])
			}
			delete(want, held.Volume)
		}
		for _, volume := range SortedKeys(want) {
			bad("%s is off, wanted %s", volume, want[volume])
		}
		s := d.Engine.Status(ctx)
		if !s.Ready {
			bad("not ready")
		}
		for _, p := range s.Pending {
			bad("pending: %s wanted %s is %s: %s", p.Volume, p.Wanted, p.Actual, p.Reason)
		}
		for _, p := range s.Problems {
			bad("problem: %s", p)
		}
		for _, left := range h.openEnds(ctx, d) {
			bad("%s", left)
		}
	}
	return all
}

// openEnds lists the commands and hook calls that have not ended.
func (h *Host) openEnds(ctx context.Context, d *Daemon) (all []string) {
	if h.Cluster.Options.Memory {
		return h.memory.left()
	}
	open, err := d.Node.Store.OpenCommands(ctx)
	if err != nil {
		return []string{err.Error()}
	}
	for _, cmd := range open {
		all = append(all, fmt.Sprintf("command %v is %s", cmd.Argv, cmd.State))
	}
	return all
}

// PollUnsettled polls Unsettled until it is empty or the time is up. Polling is expensive, so the pauses grow.
func (c *Cluster) PollUnsettled(patience time.Duration) {
	pause := 500 * time.Millisecond
	for end := time.Now().Add(patience); len(c.Unsettled(context.Background())) > 0 && time.Now().Before(end); pause += pause / 2 {
		time.Sleep(min(pause, 10*time.Second))
	}
}

// SortedKeys returns the keys of a map in order.
func SortedKeys[V any](in map[string]V) []string {
	keys := make([]string, 0, len(in))
	for k := range in {
		keys = append(keys, k)
	}
	sort.Strings(keys)
	return keys
}

// LastChange returns the latest change of a guest's status file on a host.
func (c *Cluster) LastChange(host, guest string) fakevirt.Change {
	c.watch.Lock()
	defer c.watch.Unlock()
	return c.runs[host][guest]
}
