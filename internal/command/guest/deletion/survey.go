package deletion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/stopfirst"
	"virtlvm/internal/libvirt/domain"
)

// survey checks that a guest can be deleted, and determines what goes and what stays.
func (k deleter) survey(ctx context.Context, q lookup.Query, s scope) (plan, error) {
	if q == (lookup.Query{}) {
		return plan{}, refuse.BadRequest("no guest is specified")
	}
	volumes, err := k.takeStock(ctx)
	if err != nil {
		return plan{}, err
	}
	g, err := k.find(ctx, q)
	if err != nil {
		return plan{}, g.Unconfirmed(err)
	}
	assumesStop := k.isPlanning && stopfirst.Applies(ctx, g)
	dom, err := k.check(ctx, g, s.Keep, assumesStop)
	if err != nil {
		return plan{}, err
	}
	rec, err := k.Records().Read(ctx, g.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return plan{}, err
	}

	p := plan{Guest: cmp.Or(g.Name, g.UUID), UUID: g.UUID, scope: s, Notes: notes(g, dom), record: rec.Volume, silent: g.Hosts.Silent}
	if assumesStop {
		p.stopFirst = g.Name
	}
	for _, c := range g.Copies {
		p.Hosts = append(p.Hosts, c.Host)
	}
	p.Images, err = k.images(ctx, g, dom, rec, volumes, s)
	if err != nil {
		return plan{}, api.WrapError(api.KindOf(err), fmt.Sprintf("cannot delete guest %s: %v", p.Guest, err), err)
	}

	p.spareTPMVolume(dom)
	p.KeptState, err = k.planKeptState(ctx, p, dom)
	if err != nil {
		return plan{}, err
	}
	if p.KeptState != "" {
		p.Notes = append(p.Notes, keptStateNote(p.KeptState, k.Host))
	}

	var names []string
	for _, im := range p.Images {
		names = append(names, im.Name)
	}
	p.VG, err = k.SharedVGs().RecordVG(ctx, names)
	if err != nil {
		return plan{}, err
	}
	p.Planned = time.Now()
	return p, nil
}

// find resolves a guest. One that no live host defines is found by its record, which 'virsh undefine', the end of a
// transient guest or an interrupted deletion may have left.
func (k deleter) find(ctx context.Context, q lookup.Query) (lookup.Guest, error) {
	guests := k.Lookup()
	if k.isPlanning {
		guests = guests.Once()
	}
	g, lookupErr := guests.Identify(ctx, q)
	if api.KindOf(lookupErr) != api.KindNotFound {
		return g, lookupErr
	}

	rec, err := k.Records().Find(ctx, cmp.Or(q.UUID, q.Name))
	if errors.Is(err, record.ErrNone) {
		return g, lookupErr
	}
	if err != nil {
		return g, err
	}
	isOnlyANotice := len(rec.Sections) == 0 && rec.Volume.AwaitsHost()
	if isOnlyANotice {
		return g, lookupErr
	}

	g, err = guests.Identify(ctx, lookup.Query{Name: rec.Name, UUID: rec.UUID})
	if err == nil {
		return g, refuse.InUse("guest %s is named %s on %s; use that name", q.Name, g.Name, g.Host)
	}
	if api.KindOf(err) != api.KindNotFound {
		return g, err
	}
	if rec.Volume.HasTag(model.TagRegistered) {
		return g, refuse.Undetermined("guest %s is registered, but no host has its definition yet; see %s",
			rec.Name, api.Advise("virtlvm status"))
	}
	return g, nil
}

// check refuses a guest that is protected or may be running, or whose disks are not known. It returns the definition, if there is one.
func (k deleter) check(ctx context.Context, g lookup.Guest, keepsVolumes, assumesStop bool) (*domain.Domain, error) {
	protected, err := guestcheck.Protected(ctx, k.Records(), g.UUID)
	if err != nil {
		return nil, err
	}
	if protected {
		return nil, refuse.InUse("guest %s has delete protection; turn that off with %s first",
			g.Name, api.Advise("virtlvm guest set %s --unprotect", g.Name))
	}
	answering := g
	answering.Hosts.Silent = nil
	if !assumesStop {
		if err := guestcheck.ShutOff(k.Registry, answering, "delete"); err != nil {
			return nil, err
		}
	}
	if err := k.silenceJudge().CheckGuest(ctx, g); err != nil {
		return nil, refuse.Undetermined("cannot delete guest %s: %v", g.Name, err)
	}
	if err := g.CheckCurrent(); err != nil {
		return nil, err
	}
	if err := g.CheckCertain(); err != nil {
		return nil, err
	}
	if len(g.Copies) == 0 {
		return nil, nil
	}
	if keepsVolumes { // they would lack what is in its memory
		if err := g.CheckNotSaved(); err != nil {
			return nil, err
		}
	}

	dom, err := k.Local().Definition(g.Name, g.UUID)
	if err != nil {
		return nil, err
	}
	if dom == nil {
		return nil, refuse.InUse("guest %s is not defined on %s; repeat the command with --host %s", g.Name, k.Host, g.Host)
	}
	return dom, nil
}

// notes lists what an administrator should know besides the fate of the volumes.
func notes(g lookup.Guest, dom *domain.Domain) (all []string) {
	if g.SavedOn != "" {
		all = append(all, "its managed-save image on "+g.SavedOn+" is discarded")
	}
	if len(g.Hosts.Down) > 0 {
		all = append(all, "the unregistered guests of "+strings.Join(g.Hosts.Down, ", ")+" could not be checked for a use of these volumes")
	}
	if dom == nil {
		return all
	}
	secrets := map[string]bool{}
	for _, d := range dom.Disks {
		if e := d.Source.Encryption; e != nil && len(e.Secrets) > 0 {
			secrets[cmp.Or(e.Secrets[0].UUID, e.Secrets[0].Usage)] = true
		}
	}
	for _, secret := range slices.Sorted(maps.Keys(secrets)) {
		all = append(all, "the libvirt secret "+secret+" stays, because backups and copies need it")
	}
	return all
}
