package deps

import (
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/cluster/placement"
)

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
		QEMUs:    QEMUsOf(d),
		VolumeOf: d.VolumeOf,
		RecordVG: d.RecordVG,
	}
}

// QEMUsOf returns the survey of the hosts' releases of QEMU.
func QEMUsOf(d Deps) placement.QEMUSurvey {
	return placement.QEMUSurvey{Local: d.Placement(), Peers: d.Peers, Cluster: d.Engine, Now: d.Now}
}
