package register

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/membership"
)

// For a guest that is not registered, guest.resolve runs on the host to keep, and gives its disks to the other hosts.
// Its plan has no record.

// unregistered reports whether a request selects a host's copy of a guest that has no registration.
func (k resolve) unregistered(ctx context.Context, a api.ResolveEditArgs) bool {
	_, err := k.FindRegistered(ctx, a.Guest)
	return api.KindOf(err) == api.KindNotFound && a.Keep != api.KeepStored && api.CheckHostName(a.Keep) == nil
}

func (k resolve) planCopies(ctx context.Context, a api.ResolveEditArgs) (command.Plan, error) {
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	kept, _ := g.On(k.Host)
	p := membership.Plan{Guest: kept.Name, UUID: g.UUID, Keep: k.Host}
	if err := k.planSwitches(ctx, g, &p); err != nil {
		return command.Plan{}, err
	}
	switch {
	case a.Keep != k.Host:
		return command.Plan{}, deps.BadRequest("the definition to keep is on %s, not on %s; omit --host", a.Keep, k.Host)
	case !kept.Defined:
		return command.Plan{}, deps.BadRequest("guest %s is not defined on %s; see 'virtlvm guest list --all'", a.Guest, k.Host)
	case g.SavedOn != "" && g.SavedOn != k.Host:
		return command.Plan{}, g.CheckNotSaved()
	case !p.Switches && k.Lookup().Outdated(ctx, kept):
		return command.Plan{}, deps.InUse("the definition of guest %s on %s has a disk that is missing or outdated; keep that of another host, run 'virtlvm snapshot repair %[1]s', or correct it with 'virsh edit'", a.Guest, k.Host)
	}
	if g.Copy = kept; len(g.Differences()) > 0 {
		p.Note += "; before, " + strings.Join(g.Differences(), "; ")
	}
	return p.Encode()
}

func (k resolve) finishCopies(ctx context.Context, c command.Command, p membership.Plan) (command.Verdict, error) {
	return k.Perform(ctx, c, "resolve the definitions of "+p.Guest, deps.Done("guest %s has the disks that are defined on %s%s", p.Guest, p.Keep, p.Note), func() error {
		if err := k.chooseDisks(ctx, c.Key, p); err != nil {
			return err
		}
		return k.Updater().SpreadDisks(ctx, p.Guest, p.UUID)
	})
}
