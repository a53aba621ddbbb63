// Package rename implements guest.rename. Its commit point is the new name in the record of a registered guest, and in
// the executor's definition of any other.
package rename

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/gueststate"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{Name: api.KindGuestRename, Access: deps.Members, Kind: deps.Stepwise(renamer{d}), Recovery: deps.OnlyMetadata},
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

func (k renamer) Place(ctx context.Context, a api.GuestRenameArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

func (k renamer) Plan(ctx context.Context, a api.GuestRenameArgs) (command.Plan, error) {
	if err := derive.CheckName(a.Name); err != nil {
		return command.Plan{}, deps.BadRequest("%v", err)
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	p := plan{UUID: g.UUID, From: a.Guest, To: a.Name}
	var hosts []string
	for _, c := range g.Copies {
		p.Names, hosts = append(p.Names, c.Name), append(hosts, c.Host)
	}
	if !slices.ContainsFunc(p.Names, func(name string) bool { return name != p.To }) {
		return command.Plan{}, deps.BadRequest("guest %s already has that name", p.To)
	}
	if g, err = k.check(ctx, p); err != nil {
		return command.Plan{}, err
	}
	if p.VG, err = k.RecordVG(ctx, writable(g)); err != nil {
		return command.Plan{}, err
	}
	d, unread := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "check the effect on scheduled backups", unread)
	if d.Protects(p.UUID, p.From, g.Tags) && !d.Protects(p.UUID, p.To, g.Tags) {
		api.Warn(ctx, api.WarnProtection, "", "no backup policy selects the name %s, so the guest is no longer backed up; "+
			"see 'virtlvm backup policy list'", p.To)
	}
	out := command.Plan{
		Targets: []command.Target{deps.GuestTarget(p.UUID, p.From), deps.GuestTarget("name "+p.To, p.To)},
		Guests:  []api.PlannedGuest{{Guest: p.From, Reason: fmt.Sprintf("it is renamed to %s on %s; its volumes keep their names", p.To, strings.Join(hosts, ", "))}},
	}
	out.Record = p
	return out, nil
}

func writable(g lookup.Guest) (images []string) {
	for _, d := range g.Disks {
		if d.Writable {
			images = append(images, d.Top())
		}
	}
	return images
}

// check returns the guest if it can get its new name now.
func (k renamer) check(ctx context.Context, p plan) (lookup.Guest, error) {
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.To, UUID: p.UUID})
	if err != nil {
		return g, err
	}
	if err := cmp.Or(k.CheckShutOff(g, "rename"), g.CheckUnique(), g.CheckRefreshed()); err != nil {
		return g, err
	}
	e, _ := k.Registry.Lookup(p.UUID)
	switch other, taken := k.Registry.Lookup(p.To); {
	case taken && other.UUID != p.UUID:
		return g, deps.InUse("another guest named %s is registered; specify an unused name", p.To)
	case g.SavedOn != "":
		return g, deps.InUse("cannot rename guest %s: it has a managed-save image on %s; start it and shut it down first", p.From, g.SavedOn)
	case e.Guest != nil && len(e.Guest.Conflicts) > 0:
		return g, deps.InUse("cannot rename guest %s: it has conflicting edits; choose with %s",
			p.From, api.Advise("virtlvm guest resolve %s --keep HOST", p.From))
	case e.Guest != nil && e.Guest.Run.Open:
		return g, deps.InUse("cannot rename guest %s: %s has not recorded the end of its last run; run %s first",
			p.From, e.Guest.Run.Host.Name, api.Advise("virtlvm guest stop %s", p.From))
	}
	return g, k.checkHere(p)
}

// checkHere refuses a guest that this host does not define, or whose NVRAM would get the path of another guest's.
func (k renamer) checkHere(p plan) error {
	dom, err := k.Local().Definition(p.From, p.UUID)
	if err != nil || dom == nil {
		return cmp.Or(err, deps.InUse("guest %s is not defined on %s; repeat the command on a host that defines it", p.From, k.Host))
	}
	all, err := k.Definitions()
	for _, l := range gueststate.Locations(dom, k.Resolver) {
		path := derive.RenamedNVRAM(l.Path, dom.Name, p.To)
		if other := gueststate.OtherUser(path, p.UUID, all, k.Resolver); other != "" && path != l.Path {
			return deps.InUse("cannot rename guest %s: guest %s uses %s, which would be its NVRAM; choose another name", p.From, other, path)
		}
	}
	return err
}

// committed reports whether the guest has its new name in the record or, without a registration, on this host.
func (k renamer) committed(ctx context.Context, p plan) (bool, error) {
	if k.Registered(p.UUID) {
		rec, err := k.Records().Read(ctx, p.UUID, p.VG)
		return rec.Name == p.To, err
	}
	dom, err := k.Local().Definition(p.From, p.UUID)
	return dom != nil && dom.Name == p.To, err
}

func (k renamer) Finish(ctx context.Context, c command.Command, p plan, _ command.Status) (command.Verdict, error) {
	w := activation.Work{Key: c.Key}
	var missed map[string]error
	err := k.WithNames(ctx, w, func() (err error) {
		missed, err = k.rename(ctx, c, p)
		return err
	})
	if err == nil {
		api.WarnMissed(ctx, missed, "it renames its copy when it can")
		v, err := k.Conclude(ctx, c.Key, deps.Done("renamed guest %s to %s", p.From, p.To))
		if err != nil {
			return v, err
		}
		return deps.WithResult(v, api.GuestRenameResult{Guest: p.To, UUID: p.UUID, NotReached: slices.Sorted(maps.Keys(missed))})
	}
	switch committed, unknown := k.committed(ctx, p); {
	case unknown != nil, deps.Retryable(ctx, err) && (c.Cancelled == "" || ctx.Err() != nil):
		return command.Verdict{}, cmp.Or(unknown, err)
	case committed:
		return k.Conclude(ctx, w.Key, deps.NotDone("guest %s was renamed to %s, but not on all hosts: %v; repeat the command", p.From, p.To, err))
	}
	return k.Conclude(ctx, w.Key, deps.NotDone("guest %s was not renamed: %v", p.From, err))
}

func (k renamer) rename(ctx context.Context, c command.Command, p plan) (missed map[string]error, err error) {
	w := activation.Work{Key: c.Key}
	if !k.Registered(p.UUID) && len(k.Engine.HoldsBy(w.Owner())) <= 1 { // that on the record of the cluster
		k.Registry.Rescan(ctx) // a daemon that has just started may not have read the records
	}
	committed, err := k.committed(ctx, p)
	if err == nil && !committed {
		err = k.prepare(ctx, c, p)
	}
	if err != nil {
		return nil, err
	}
	if !k.Registered(p.UUID) {
		if missed, err = k.Registry.RenameCopies(ctx, w, p.UUID, p.From, p.To, p.VG); err != nil {
			return nil, err
		}
		return missed, k.renameSnapshots(ctx, w, p)
	}
	if !committed {
		err = k.Registry.Change(ctx, p.UUID, func(g *registration.Guest) error {
			doc, err := derive.Renamed([]byte(g.Definition.XML), p.To)
			if d := registration.NewDefinition(doc, k.Host, k.Now()); err == nil && g.CanTake(d) {
				g.Replace(d)
				return nil
			}
			return cmp.Or(err, deps.InUse("it has been started or saved; shut it down first"))
		})
	}
	if err == nil {
		err = k.renameSnapshots(ctx, w, p)
	}
	if err != nil {
		return nil, err
	}
	return k.install(ctx, p)
}

// prepare locks the record and the disks, which excludes starts and snapshot commands, and checks the guest again.
func (k renamer) prepare(ctx context.Context, c command.Command, p plan) error {
	if c.Cancelled != "" {
		return errors.New(c.Cancellation())
	}
	if c.Rebooted { // it may have been reported as failed
		return deps.InUse("%s was restarted during the command; repeat it", k.Host)
	}
	w := activation.Work{Key: c.Key}
	if wr, err := k.Records().Await(ctx, w, p.UUID, "", ""); err == nil {
		if err := deps.CheckFinished(wr.Record); err != nil {
			return err
		}
	} else if !errors.Is(err, record.ErrNone) {
		return err
	}
	g, err := k.check(ctx, p)
	if err != nil {
		return deps.InUse("%v", err) // nothing has changed, so the command need not wait
	}
	if i := slices.IndexFunc(g.Copies, func(c lookup.Copy) bool { return c.Name != p.To && !slices.Contains(p.Names, c.Name) }); i >= 0 {
		return deps.InUse("it has been renamed to %s on %s since the command was submitted", g.Copies[i].Name, g.Copies[i].Host)
	}
	var disks []model.Volume
	for _, name := range writable(g) {
		if v, err := k.Engine.Lookup(ctx, name); err == nil && v.HasLock() && !g.Registered {
			disks = append(disks, v)
		}
	}
	return k.Engine.AcquireAll(ctx, w, disks)
}

// renameSnapshots updates the record, so that a revert does not bring back the former path of the NVRAM.
func (k renamer) renameSnapshots(ctx context.Context, w activation.Work, p plan) error {
	wr, err := k.Records().Open(ctx, w, p.UUID, p.To, "")
	if errors.Is(err, record.ErrNone) {
		return nil
	} else if err != nil {
		return err
	}
	tree, err := record.Snapshots.Read(wr.Record)
	if err != nil {
		return err
	}
	for i, s := range tree.Snapshots {
		if doc, err := derive.Renamed([]byte(s.Definition), p.To); err == nil { // otherwise no revert can use it either
			tree.Snapshots[i].Definition = string(doc)
		}
	}
	tree.Guest = p.To
	return record.Snapshots.Save(ctx, wr, tree)
}

// install makes the hosts read the record of a registered guest, and returns those that still have another name.
func (k renamer) install(ctx context.Context, p plan) (missed map[string]error, _ error) {
	all, err := k.Lookup().Everywhere(ctx, lookup.Query{UUID: p.UUID, Refresh: true}, p.VG)
	for _, host := range all.Down {
		all.Silent[host] = errors.New("it is down")
	}
	for _, c := range all.Copies {
		if c.Name != p.To {
			all.Silent[c.Host] = errors.New("see 'virtlvm status' there")
		}
	}
	return all.Silent, err
}

func (k renamer) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	var p plan
	if len(c.Plan) == 0 {
		return deps.NeverAcknowledged(c, "'virtlvm list'"), nil
	}
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}
	switch g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.To, UUID: p.UUID}); {
	case api.KindOf(err) == api.KindNotFound:
		return deps.NotYet("only %s defines guest %s, and it is unavailable", c.Executor, p.From), nil
	case err != nil:
		return command.Verdict{}, err
	case slices.ContainsFunc(g.Copies, func(c lookup.Copy) bool { return c.Name != p.To }):
		return deps.NotDone("%s became unavailable before it had renamed guest %s on all hosts; repeat the command", c.Executor, p.From), nil
	}
	return deps.Done("renamed guest %s to %s", p.From, p.To), nil
}

func (renamer) Result(_ context.Context, _ command.Command, p plan) any {
	return api.GuestRenameResult{Guest: p.To, UUID: p.UUID}
}
