package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/policyedit"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// excluder implements backup.exclude.
type excluder struct {
	policyedit.Editor[api.BackupExcludeArgs, excludePlan]
}

type excludePlan struct {
	api.BackupExcludeResult
	UUID string `json:"uuid"`
	Host string `json:"host"`
	// ByDisk and Sources are those of policy.Guest.
	ByDisk  bool     `json:"by_disk,omitempty"`
	Sources []string `json:"sources,omitempty"`
	// Tag and Untag are the volumes that get and lose model.TagExcluded.
	Tag   []command.Target `json:"tag,omitempty"`
	Untag []command.Target `json:"untag,omitempty"`
	// Old is what the plan was computed from; nil in the plans of older releases.
	Old *exclusions `json:"old,omitempty"`
}

// exclusions is the part of a policy.Guest that the command replaces.
type exclusions struct {
	Excluded []string `json:"excluded,omitempty"`
	Sources  []string `json:"sources,omitempty"`
}

func (e exclusions) matches(g policy.Guest) bool {
	return slices.Equal(e.Excluded, g.Excluded) && slices.Equal(e.Sources, g.Sources)
}

// Apply implements policyedit.Edit.
func (p excludePlan) Apply(d policy.Document) error {
	g := d.Guests[p.UUID]
	isApplied := exclusions{Excluded: p.Excluded, Sources: p.Sources}.matches(g)
	if p.Old != nil && !p.Old.matches(g) && !isApplied {
		return policyedit.ErrOutdated
	}
	g.Name = p.Guest
	g.Host = cmp.Or(g.Host, p.Host)
	g.Excluded = p.Excluded
	g.ByDisk = p.ByDisk
	g.Sources = p.Sources
	d.Put(p.UUID, g)
	return nil
}

// Summary implements policyedit.Edit.
func (p excludePlan) Summary() []api.Text {
	return []api.Text{api.Textf("backups of guest %s leave out %s", p.Guest, cmp.Or(strings.Join(p.Excluded, ", "), "no disk"))}
}

// Result implements policyedit.Edit.
func (p excludePlan) Result() any { return p.BackupExcludeResult }

func (k excluder) declare() command.Kind {
	declared := k.Type(k.plan, k.explain)
	declared.Brief = true
	declared.Place = func(ctx context.Context, a api.BackupExcludeArgs) (string, error) {
		return k.Lookup().Place(ctx, a.Guest)
	}
	declared.Work = kind.Direct(k.finish)
	declared.Judge = k.judge
	return kind.New(k.Engine, declared)
}

func (k excluder) plan(ctx context.Context, a api.BackupExcludeArgs) (command.Plan, error) {
	if len(a.Disks) == 0 {
		return command.Plan{}, refuse.BadRequest("specify the target of a disk, such as vdb")
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err != nil {
		return command.Plan{}, err
	}
	if err := g.CheckHere(); err != nil {
		return command.Plan{}, err
	}
	doms, err := k.configurations(a.Guest, g.UUID)
	if err != nil {
		return command.Plan{}, err
	}
	d, err := k.Policies().Read(ctx)
	if err != nil {
		return command.Plan{}, err
	}
	stored := d.Guests[g.UUID]
	wanted := map[string]bool{}
	for _, dom := range doms {
		excluded, err := k.GuestDisks().ExcludedDisks(ctx, dom, stored)
		if err != nil {
			return command.Plan{}, err
		}
		for _, target := range excluded {
			wanted[target] = true
		}
	}
	for _, target := range a.Disks {
		wanted[target] = !a.Undo
	}
	p := excludePlan{UUID: g.UUID, Host: k.Host, Sources: slices.Clone(stored.Sources)}
	p.Old = &exclusions{Excluded: stored.Excluded, Sources: stored.Sources}
	for _, target := range slices.Sorted(maps.Keys(wanted)) {
		dom := firstWithDrive(doms, target)
		dropsRemovedDisk := dom == nil && a.Undo && slices.Contains(stored.Excluded, target)
		if dropsRemovedDisk {
			continue
		}
		if dom == nil {
			return command.Plan{}, refuse.NoDisk(a.Guest, target)
		}
		volumes, source, err := k.GuestDisks().DiskIdentity(ctx, dom, target)
		if err != nil {
			return command.Plan{}, err
		}
		p.set(target, wanted[target], volumes, source)
	}
	p.Guest = g.Name
	p.ByDisk = len(p.Excluded) > 0
	if !a.Undo {
		api.Warn(ctx, api.WarnProtection, "", "no future backup of guest %s contains %s", g.Name, strings.Join(a.Disks, " or "))
	}
	return policyedit.Encode(p, g.Name)
}

// configurations returns the live configuration of a guest, if it runs, and then its definition, if it has one.
func (k excluder) configurations(name, uuid string) ([]*domain.Domain, error) {
	present, _, err := k.Local().Find(name)
	if err != nil {
		return nil, err
	}
	defined, err := k.Local().Definition(name, uuid)
	if err != nil {
		return nil, err
	}
	if defined == nil {
		return []*domain.Domain{present}, nil
	}
	return []*domain.Domain{present, defined}, nil
}

// firstWithDrive returns the first configuration that has a drive, or nil.
func firstWithDrive(doms []*domain.Domain, target string) *domain.Domain {
	for _, dom := range doms {
		if slices.ContainsFunc(dom.Drives, func(d domain.Drive) bool { return d.Target == target }) {
			return dom
		}
	}
	return nil
}

// set excludes or includes a disk. The tag goes on its lowest volume, which all its snapshots share.
func (p *excludePlan) set(target string, excluded bool, volumes []model.Volume, source string) {
	p.Sources = slices.DeleteFunc(p.Sources, func(s string) bool { return s == source })
	if !excluded {
		for _, v := range volumes {
			p.Untag = append(p.Untag, command.VolumeTarget(v, true))
		}
		return
	}
	p.Excluded = append(p.Excluded, target)
	if source != "" {
		p.Sources = append(p.Sources, source)
		return
	}
	// Setting the tag again could undo another command that includes the disk meanwhile.
	if lowest := volumes[len(volumes)-1]; !lowest.HasTag(model.TagExcluded + p.UUID) {
		p.Tag = append(p.Tag, command.VolumeTarget(lowest, true))
	}
}

func (k excluder) finish(ctx context.Context, r *kind.Run[excludePlan]) error {
	for i, target := range slices.Concat(r.Plan.Tag, r.Plan.Untag) {
		wantsTag := i < len(r.Plan.Tag)
		err := k.retag(ctx, r, target, wantsTag)
		// A cancelled command gets here only if its tags are in place, so a passing error must not fail it either.
		if kind.IsTransient(ctx, err) {
			return err
		}
		if err != nil {
			return kind.Failed("cannot tag %s: %v; repeat the command", target.Name, err)
		}
	}
	return k.Store(ctx, r)
}

func (k excluder) retag(ctx context.Context, r *kind.Run[excludePlan], target command.Target, wantsTag bool) error {
	volume, err := managedlv.LookupPlanned(ctx, k.Engine, target.Name, target.Volume)
	if err != nil {
		return err
	}
	tags := []string{model.TagExcluded + r.Plan.UUID}
	if wantsTag {
		return k.Engine.Retag(ctx, r.Owner(), volume, tags, nil)
	}
	return k.Engine.Retag(ctx, r.Owner(), volume, nil, tags)
}

// judge also reads the tags. The document names only targets, so it can be up to date while they are not.
func (k excluder) judge(ctx context.Context, r *kind.Run[excludePlan]) error {
	outcome := k.Judge(ctx, r)
	if kind.OutcomeOf(outcome) != command.Done {
		return outcome
	}

	p := r.Plan
	for i, target := range slices.Concat(p.Tag, p.Untag) {
		volume, err := k.Engine.Lookup(ctx, target.Name)
		if err != nil && !inventory.IsGone(err) {
			return err
		}
		wantsTag := i < len(p.Tag)
		if volume.ID == target.Volume && volume.HasTag(model.TagExcluded+p.UUID) != wantsTag {
			return kind.Failed("%s became unavailable before it had tagged %s; repeat the command", r.Executor, target.Name)
		}
	}
	return outcome
}
