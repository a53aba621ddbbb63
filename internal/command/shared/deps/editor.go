package deps

import "virtlvm/internal/cluster/definition"

// Editor changes the definitions of guests on all hosts.
func (d Deps) Editor() definition.Editor {
	return definition.Editor{
		Local:    definition.Local{Libvirt: d.Virt, Dir: d.Dirs.Definitions, Turns: d.Turns},
		Lookup:   d.Lookup(),
		Engine:   d.Engine,
		Records:  d.Records(),
		Registry: d.Registry,
		States:   func() definition.States { return d.Registry.States() },
		Libvirt:  d.Virt,
		VolumeOf: d.VolumeOf,
		RecordVG: d.RecordVG,
	}
}
