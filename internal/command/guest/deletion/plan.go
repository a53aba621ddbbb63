// Package deletion implements guest.delete.
//
// The commit point is the tag that marks the guest's volumes, or its record if no volume is deleted. The definitions and
// the record go last, so if the host fails for good, the command can be repeated on any other.
package deletion

import (
	"cmp"
	"context"
	"crypto/sha256"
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
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{Name: api.KindGuestDelete, Access: deps.Members, Kind: deps.Typed(deleter{d}), Recovery: deps.OnlyDestroys},
	}
}

type deleter struct{ deps.Deps }

// plan is the stored plan.
type plan struct {
	Guest   string    `json:"guest"`
	UUID    string    `json:"uuid"`
	VG      string    `json:"vg"`              // for a new record
	Hosts   []string  `json:"hosts,omitempty"` // that define the guest
	Images  []image   `json:"images,omitempty"`
	Notes   []string  `json:"notes,omitempty"`
	Discard bool      `json:"discard,omitempty"`
	Planned time.Time `json:"planned"`
	scope

	record model.Volume // zero if there is none
}

// image is a volume or file of the guest.
type image struct {
	Name string         `json:"name"`        // "vg/lv", or a path
	ID   model.VolumeID `json:"id,omitzero"` // of a managed volume
	Size int64          `json:"size,omitempty"`
	Disk string         `json:"disk,omitempty"`
	What string         `json:"what,omitempty"`
	// Stays is the reason why it is not deleted.
	Stays string `json:"stays,omitempty"`
	// Own is set if only this guest needs it. The command locks it.
	Own  bool `json:"own,omitempty"`
	Zero bool `json:"zero,omitempty"`
	// Spared is set if it stays only because of its owner, or because the request selects other disks.
	Spared bool `json:"spared,omitempty"`
	// Tags describe the format and encryption, which no definition states any more.
	Tags []string `json:"tags,omitempty"`
}

func (p plan) doomed() []image {
	return slices.DeleteFunc(slices.Clone(p.Images), func(im image) bool { return im.Stays != "" })
}

func (p *plan) discardDoomed() {
	p.Discard = true
	for i, im := range p.Images {
		p.Images[i].Zero = isDoomed(im)
	}
}

func (p plan) zeroes() bool {
	return slices.ContainsFunc(p.Images, func(im image) bool { return im.Zero })
}

// digest identifies what is destroyed.
func (p plan) digest() string {
	parts := []string{p.UUID}
	for _, im := range p.doomed() {
		parts = append(parts, im.Name+" "+im.ID.LV)
	}
	slices.Sort(parts)
	return fmt.Sprintf("%.16x", sha256.Sum256([]byte(strings.Join(parts, "\n"))))
}

func (k deleter) Place(ctx context.Context, a api.GuestDeleteArgs) (string, error) {
	host, err := k.HostOf(ctx, a.Guest)
	if err != nil || (len(a.Disks) == 0 && !a.Discard) {
		return host, err
	}
	return host, k.Require(ctx, api.FeatureDisks, host)
}

func (k deleter) Plan(ctx context.Context, a api.GuestDeleteArgs) (command.Plan, error) {
	if a.Disks != nil && len(a.Disks) == 0 {
		return command.Plan{}, deps.BadRequest("the list of disks is empty; to delete none, specify keep_volumes")
	}
	if a.Discard && a.KeepVolumes {
		return command.Plan{}, deps.BadRequest("--discard and --keep-volumes cannot be used together")
	}
	p, err := k.survey(ctx, lookup.Query{Name: a.Guest}, scope{Keep: a.KeepVolumes, Disks: a.Disks})
	if err != nil {
		return command.Plan{}, err
	}
	if a.Confirmed != "" && a.Confirmed != p.digest() {
		return command.Plan{}, deps.InUse("guest %s or its volumes have changed since the deletion was confirmed, so nothing was deleted; repeat the command", a.Guest)
	}
	if a.Discard {
		p.discardDoomed()
	}
	what := "its record is deleted; no live host defines it"
	if len(p.Hosts) > 0 {
		what = "its definition, snapshots, NVRAM and TPM state are deleted on " + strings.Join(p.Hosts, ", ")
	}
	out := command.Plan{
		Targets: []command.Target{deps.GuestTarget(p.UUID, p.Guest)}, Digest: p.digest(), Once: true, Backend: p.zeroes(),
		Guests: []api.PlannedGuest{{Guest: p.Guest, Reason: strings.Join(append([]string{what}, p.Notes...), "; ")}},
	}
	for _, im := range p.Images {
		v := api.PlannedVolume{Volume: im.Name, Guest: p.Guest, Disk: im.Disk, Tier: api.TierStays, Reason: im.Stays}
		if im.Stays == "" {
			if v.Tier, v.Reason = api.TierDelete, im.What+", "+api.FormatSize(im.Size); im.Zero {
				v.Reason += "; zeroed first"
			}
		}
		if out.Volumes = append(out.Volumes, v); im.Own {
			out.Targets = append(out.Targets, command.Target{Volume: im.ID, Name: im.Name})
		}
	}
	out.Record = p
	return out, nil
}

// survey checks that a guest can be deleted, and determines what goes and what stays.
func (k deleter) survey(ctx context.Context, q lookup.Query, s scope) (p plan, err error) {
	if q == (lookup.Query{}) {
		return p, deps.BadRequest("no guest is specified")
	}
	all, err := k.Engine.ManagedVolumes(ctx)
	if err != nil {
		return p, err
	}
	g, err := k.find(ctx, q)
	if err != nil {
		return p, g.Unconfirmed(err)
	}
	dom, err := k.check(ctx, g, s.Keep)
	if err != nil {
		return p, err
	}
	rec, err := k.Records().Read(ctx, g.UUID, "")
	if err != nil && !errors.Is(err, record.ErrNone) {
		return p, err
	}
	p = plan{Guest: cmp.Or(g.Name, g.UUID), UUID: g.UUID, scope: s, Notes: notes(g, dom), record: rec.Volume}
	for _, c := range g.Copies {
		p.Hosts = append(p.Hosts, c.Host)
	}
	if p.Images, err = k.images(ctx, g, dom, rec, all, s); err != nil {
		return p, api.WrapError(api.KindOf(err), fmt.Sprintf("cannot delete guest %s: %v", p.Guest, err), err)
	}
	var volumes []string
	for _, im := range p.Images {
		volumes = append(volumes, im.Name)
	}
	p.VG, err = k.RecordVG(ctx, volumes)
	p.Planned = time.Now()
	return p, err
}

// find resolves a guest. One that no live host defines is found by its record, which 'virsh undefine', the end of a
// transient guest or an interrupted deletion may have left.
func (k deleter) find(ctx context.Context, q lookup.Query) (lookup.Guest, error) {
	g, unresolved := k.Lookup().Identify(ctx, q)
	if api.KindOf(unresolved) != api.KindNotFound {
		return g, unresolved
	}
	rec, err := k.Records().Find(ctx, cmp.Or(q.UUID, q.Name))
	if errors.Is(err, record.ErrNone) || err == nil && len(rec.Sections) == 0 && rec.Volume.AwaitsHost() {
		return g, unresolved
	} else if err != nil {
		return g, err
	}
	switch g, err = k.Lookup().Identify(ctx, lookup.Query{Name: rec.Name, UUID: rec.UUID}); {
	case err == nil:
		return g, deps.InUse("guest %s is named %s on %s; use that name", q.Name, g.Name, g.Host)
	case api.KindOf(err) != api.KindNotFound:
		return g, err
	case rec.Volume.HasTag(model.TagRegistered):
		return g, deps.Undetermined("guest %s is registered, but no host has its definition yet; see 'virtlvm status'", rec.Name)
	}
	return g, nil
}

// check refuses a guest that is protected or may be running, or whose disks are not known. It returns the definition, if there is one.
func (k deleter) check(ctx context.Context, g lookup.Guest, keep bool) (*domain.Domain, error) {
	if protected, err := k.Protected(ctx, g.UUID); protected || err != nil {
		return nil, cmp.Or(err, deps.InUse("guest %s has delete protection; turn that off with 'virtlvm guest set %s --unprotect' first", g.Name, message.Quote(g.Name)))
	}
	if err := cmp.Or(k.CheckShutOff(g, "delete"), g.CheckCurrent(), g.CheckCertain()); err != nil || len(g.Copies) == 0 {
		return nil, err
	}
	if err := g.CheckNotSaved(); keep && err != nil { // the kept disks would lack what is in its memory
		return nil, err
	}
	dom, err := k.Local().Definition(g.Name, g.UUID)
	if err == nil && dom == nil {
		err = deps.InUse("guest %s is not defined on %s; run the command on %s, or omit --host", g.Name, k.Host, g.Host)
	}
	return dom, err
}

// notes lists what an administrator should know besides the fate of the volumes.
func notes(g lookup.Guest, dom *domain.Domain) (all []string) {
	if g.SavedOn != "" {
		all = append(all, "its managed-save image on "+g.SavedOn+" is discarded")
	}
	if len(g.Hosts.Down) > 0 {
		all = append(all, fmt.Sprintf("the unregistered guests of %s could not be checked for a use of these volumes", strings.Join(g.Hosts.Down, ", ")))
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
