// Package rename implements guest.rename. run.go describes its steps.
package rename

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/stopfirst"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestRename, Access: deps.Members, Kind: renamer{d}.declare(), Recovery: deps.OnlyMetadata,
			Redefines: true,
		},
	}
}

type renamer struct{ deps.Deps }

// plan is the stored plan.
type plan struct {
	UUID string `json:"uuid"`
	From string `json:"from"`
	To   string `json:"to"`
	// Names are those of all copies. Any other one is the result of a later rename.
	Names []string `json:"names"`
	VG    string   `json:"vg"` // for a new record
}

type run = kind.Run[plan]

func (k renamer) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.GuestRenameArgs, plan]{
		Brief: true,
		Place: func(ctx context.Context, args api.GuestRenameArgs) (string, error) {
			return k.Lookup().Place(ctx, args.Guest)
		},
		Plan:     k.plan,
		Explain:  k.explain,
		Work:     kind.Stepwise(k.finish),
		Judge:    k.judge,
		Evidence: func(api.GuestRenameArgs) string { return api.Advise("virtlvm list").String() },
		Result:   func(_ context.Context, r *run) any { return api.GuestRenameResult{Guest: r.Plan.To, UUID: r.Plan.UUID} },
	})
}

func (k renamer) plan(ctx context.Context, args api.GuestRenameArgs) (command.Plan, error) {
	if err := domainedit.CheckName(args.Name); err != nil {
		return command.Plan{}, refuse.BadRequest("%v", err)
	}
	guest, err := k.Lookup().Resolve(ctx, args.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	p := plan{UUID: guest.UUID, From: args.Guest, To: args.Name}
	var hosts []string
	for _, c := range guest.Copies {
		p.Names = append(p.Names, c.Name)
		hosts = append(hosts, c.Host)
	}
	if !slices.ContainsFunc(guest.Copies, p.awaitsName) {
		return command.Plan{}, refuse.BadRequest("guest %s already has that name", p.To)
	}

	guest, err = k.identify(ctx, p)
	if err != nil {
		return command.Plan{}, err
	}
	var stop command.RequiredStop
	if stopfirst.Applies(ctx, guest) {
		stop.Guest = guest.Name
		err = cmp.Or(k.checkCopies(p, guest), k.checkHere(p))
	} else {
		err = k.check(p, guest)
	}
	if err != nil {
		return command.Plan{}, err
	}
	p.VG, err = k.SharedVGs().RecordVG(ctx, writable(guest))
	if err != nil {
		return command.Plan{}, err
	}
	k.warnIfUnprotected(ctx, p, guest.Tags)

	reason := fmt.Sprintf("it is renamed to %s on %s; its volumes keep their names", p.To, strings.Join(hosts, ", "))
	return command.Plan{
		Targets: []command.Target{command.GuestTarget(p.UUID, p.From), command.GuestTarget("name "+p.To, p.To)},
		Guests:  []api.PlannedGuest{{Guest: p.From, Reason: reason}},
		Stop:    stop,
		Record:  p,
	}, nil
}

// awaitsName reports whether a copy of the guest lacks the new name.
func (p plan) awaitsName(c lookup.Copy) bool { return c.Name != p.To }

// warnIfUnprotected warns if the new name ends the scheduled backups of a guest.
func (k renamer) warnIfUnprotected(ctx context.Context, p plan, tags []string) {
	policies, unread := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "check the effect on scheduled backups", unread)
	if policies.Protects(p.UUID, p.From, tags) && !policies.Protects(p.UUID, p.To, tags) {
		api.Warn(ctx, api.WarnProtection, "", "no backup policy selects the name %s, so the guest is no longer backed up; see %s",
			p.To, api.Advise("virtlvm backup policy list"))
	}
}

func (renamer) explain(_ context.Context, d *command.Description, p plan) error {
	d.Change(command.GuestObject(p.From, p.UUID), "name", p.From, p.To)
	return nil
}

func writable(g lookup.Guest) (images []string) {
	for _, d := range g.Disks {
		if d.Writable {
			images = append(images, d.Top())
		}
	}
	return images
}

// identify also finds the guests that have the new name.
func (k renamer) identify(ctx context.Context, p plan) (lookup.Guest, error) {
	return k.Lookup().Identify(ctx, lookup.Query{Name: p.To, UUID: p.UUID})
}

// check refuses a guest that cannot get its new name now.
func (k renamer) check(p plan, guest lookup.Guest) error {
	if err := guestcheck.ShutOff(k.Registry, guest, "rename"); err != nil {
		return err
	}
	if err := k.checkCopies(p, guest); err != nil {
		return err
	}
	if err := k.checkRunEnded(p); err != nil {
		return err
	}
	return k.checkHere(p)
}

// checkCopies refuses a name that is taken, and a guest that is saved or whose definition is in doubt.
func (k renamer) checkCopies(p plan, guest lookup.Guest) error {
	if err := cmp.Or(guest.CheckUnique(), guest.CheckRefreshed()); err != nil {
		return err
	}
	other, isTaken := k.Registry.Lookup(p.To)
	if isTaken && other.UUID != p.UUID {
		return refuse.InUse("another guest named %s is registered; specify an unused name", p.To)
	}
	if guest.SavedOn != "" {
		return refuse.InUse("cannot rename guest %s: it has a managed-save image on %s; start it and shut it down first",
			p.From, guest.SavedOn)
	}
	entry, _ := k.Registry.Lookup(p.UUID)
	if entry.Guest != nil && len(entry.Guest.Conflicts) > 0 {
		return refuse.InUse("cannot rename guest %s: it has conflicting edits; choose with %s",
			p.From, api.Advise("virtlvm guest resolve %s --keep HOST", p.From))
	}
	return nil
}

func (k renamer) checkRunEnded(p plan) error {
	entry, _ := k.Registry.Lookup(p.UUID)
	if entry.Guest == nil || !entry.Guest.Run.Open {
		return nil
	}
	return refuse.InUse("cannot rename guest %s: %s has not recorded the end of its last run; run %s first",
		p.From, entry.Guest.Run.Host.Name, api.Advise("virtlvm guest stop %s", p.From))
}

// checkHere refuses a guest that this host does not define, or whose NVRAM would get the path of another guest's.
func (k renamer) checkHere(p plan) error {
	dom, err := k.Local().Definition(p.From, p.UUID)
	if err != nil {
		return err
	}
	if dom == nil {
		return refuse.InUse("guest %s is not defined on %s; repeat the command on a host that defines it", p.From, k.Host)
	}

	all, unread := k.Definitions() // a conflict with a readable definition is the better reason
	for _, location := range gueststate.Locations(dom, k.Resolver) {
		path := domainedit.RenamedNVRAM(location.Path, dom.Name, p.To)
		other := gueststate.OtherUser(path, p.UUID, all, k.Resolver)
		if other != "" && path != location.Path {
			return refuse.InUse("cannot rename guest %s: guest %s uses %s, which would be its NVRAM; choose another name",
				p.From, other, path)
		}
	}
	return unread
}
