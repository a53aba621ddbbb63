package deps

import (
	"virtlvm/internal/cluster/profile"
	"virtlvm/internal/cluster/silence"
)

// SilenceOf returns what decides whether a command can do without a host that does not answer.
func SilenceOf(d Deps) silence.Judge {
	return silence.Judge{
		Local: d.Local(), Engine: d.Engine, Registry: d.Registry, Locks: d.Locks, Records: d.Records, Profiles: profile.In(d.Dirs.State),
	}
}
