package deps

import (
	"virtlvm/internal/cluster/placement"
	"virtlvm/internal/libvirt/prereq"
	"virtlvm/internal/libvirt/running"
)

// Placement evaluates this host for guests.
func (d Deps) Placement() placement.Local {
	return placement.Local{
		Name: d.Host, Hypervisor: d.Virt, Mark: placement.MarkIn(d.Dirs.State), DefinitionDir: d.Dirs.Definitions,
		Uplinks: d.Uplinks, GoingDown: d.GoingDown, Parsed: d.Parsed, Batches: d.Batches, Unready: d.Unready, Unable: d.Unable,
		LUNs: d.LUNWatch, Tagged: d.Engine.CachedTagged, Scanned: d.Scanned, Files: d.Files,
		Observe: func() (running.Snapshot, error) { return d.Guests.Observe() }, MemoryOvercommit: d.MemoryOvercommit, Now: d.Now,
		Host: prereq.Host{HostName: d.Host, Resolver: d.Resolver, Libvirt: d.Virt, Engine: d.Engine, Definitions: d.Definitions},
	}
}
