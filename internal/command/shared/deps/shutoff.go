package deps

import (
	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
)

// CheckShutOff is for a command that changes every host's copy of a guest. It refuses a guest that runs, may be running
// or is about to be restarted, and one that a live host cannot account for. verb names the command.
func (d Deps) CheckShutOff(g lookup.Guest, verb string) error {
	e, _ := d.Registry.Lookup(g.UUID)
	switch {
	case g.State == api.Unknown:
		return Undetermined("cannot %s guest %s: cannot determine whether it is running on %s; see 'virtlvm status' there", verb, g.Name, g.Host)
	case g.Running():
		return InUse("cannot %s guest %s: it is %s on %s; stop it with %s",
			verb, g.Name, g.State, g.Host, api.Advise("virtlvm guest stop %s", g.Name))
	case g.Hosts.Err() != nil:
		return Undetermined("cannot %s guest %s: %v; see 'virtlvm host list'", verb, g.Name, g.Hosts.Err())
	case e.Err != nil:
		return e.Err
	case e.Guest != nil && e.Guest.HA != nil && e.Guest.Run.Wanted:
		return InUse("cannot %s guest %s: it is due to be restarted automatically; stop it with %s",
			verb, g.Name, api.Advise("virtlvm guest stop %s", g.Name))
	}
	for _, c := range g.Copies {
		if c.Digest == "" {
			return Unsupported("cannot %s guest %s: its definition on %s is unreadable; repair it", verb, g.Name, c.Host)
		}
	}
	return nil
}
