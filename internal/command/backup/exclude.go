package backup

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/policyedit"
	"virtlvm/internal/engine/activation"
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
	g.Name, g.Host, g.Excluded = p.Guest, cmp.Or(g.Host, p.Host), p.Excluded
	g.ByDisk, g.Sources = p.ByDisk, p.Sources
	d.Put(p.UUID, g)
	return nil
}

// Summary implements policyedit.Edit.
func (p excludePlan) Summary() string {
	return fmt.Sprintf("backups of guest %s leave out %s", p.Guest, cmp.Or(strings.Join(p.Excluded, ", "), "no disk"))
}

// Result implements policyedit.Edit.
func (p excludePlan) Result() any { return p.BackupExcludeResult }

func (k excluder) Place(ctx context.Context, a api.BackupExcludeArgs) (string, error) {
	return k.HostOf(ctx, a.Guest)
}

func (k excluder) Plan(ctx context.Context, a api.BackupExcludeArgs) (command.Plan, error) {
	if len(a.Disks) == 0 {
		return command.Plan{}, deps.BadRequest("specify the target of a disk, such as vdb")
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err == nil {
		err = g.CheckHere()
	}
	if err != nil {
		return command.Plan{}, err
	}
	dom, _, err := k.Local().Find(a.Guest)
	d, unread := k.Policies().Read(ctx)
	if err := cmp.Or(err, unread); err != nil {
		return command.Plan{}, err
	}
	stored, doms := d.Guests[g.UUID], []*domain.Domain{dom}
	defined, failure := k.Local().Definition(a.Guest, g.UUID)
	if failure != nil {
		return command.Plan{}, failure
	}
	if defined != nil {
		doms = append(doms, defined)
	}
	wanted := map[string]bool{}
	for _, dom := range doms {
		excluded, err := k.ExcludedDisks(ctx, dom, stored)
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
		if i := slices.IndexFunc(doms, func(dom *domain.Domain) bool {
			return slices.ContainsFunc(dom.Drives, func(d domain.Drive) bool { return d.Target == target })
		}); i >= 0 {
			volumes, source, err := k.DiskIdentity(ctx, doms[i], target)
			if err != nil {
				return command.Plan{}, err
			}
			p.set(target, wanted[target], volumes, source)
		} else if !a.Undo || !slices.Contains(stored.Excluded, target) {
			return command.Plan{}, deps.NoDisk(a.Guest, target)
		}
	}
	if p.Guest, p.ByDisk = g.Name, len(p.Excluded) > 0; !a.Undo {
		api.Warn(ctx, api.WarnProtection, "", "no future backup of guest %s contains %s", g.Name, strings.Join(a.Disks, " or "))
	}
	return policyedit.Encode(p, g.Name)
}

// set excludes or includes a disk. The tag goes on its lowest volume, which all its snapshots share.
func (p *excludePlan) set(target string, excluded bool, volumes []model.Volume, source string) {
	if p.Sources = slices.DeleteFunc(p.Sources, func(s string) bool { return s == source }); !excluded {
		for _, v := range volumes {
			p.Untag = append(p.Untag, deps.VolumeTarget(v, true))
		}
		return
	}
	if p.Excluded = append(p.Excluded, target); source != "" {
		p.Sources = append(p.Sources, source)
		return
	}
	// Setting the tag again could undo another command that includes the disk meanwhile.
	if lowest := volumes[len(volumes)-1]; !lowest.HasTag(model.TagExcluded + p.UUID) {
		p.Tag = append(p.Tag, deps.VolumeTarget(lowest, true))
	}
}

func (k excluder) Finish(ctx context.Context, c command.Command, p excludePlan, s command.Status) (command.Verdict, error) {
	for i, t := range slices.Concat(p.Tag, p.Untag) {
		add, del := []string{model.TagExcluded + p.UUID}, []string(nil)
		if i >= len(p.Tag) {
			add, del = del, add
		}
		v, err := deps.LookupPlanned(ctx, k.Engine, t.Name, t.Volume)
		if err == nil {
			err = k.Engine.Retag(ctx, activation.Work{Key: c.Key}, v, add, del)
		}
		if deps.Retryable(ctx, err) {
			return command.Verdict{}, err
		} else if err != nil {
			return deps.NotDone("cannot tag %s: %v; repeat the command", t.Name, err), nil
		}
	}
	return k.Editor.Finish(ctx, c, p, s)
}

// Investigate implements deps.Command. The document names only targets, so it can be up to date while the tags are not.
func (k excluder) Investigate(ctx context.Context, c command.Command) (command.Verdict, error) {
	verdict, err := k.Editor.Investigate(ctx, c)
	if err != nil || verdict.Outcome != command.Done {
		return verdict, err
	}
	var p excludePlan
	if err := deps.DecodePlan(c, &p); err != nil {
		return command.Verdict{}, err
	}

	for i, target := range slices.Concat(p.Tag, p.Untag) {
		volume, err := k.Engine.Lookup(ctx, target.Name)
		if err != nil && !deps.IsNotFound(err) {
			return command.Verdict{}, err
		}
		wantsTag := i < len(p.Tag)
		if volume.ID == target.Volume && volume.HasTag(model.TagExcluded+p.UUID) != wantsTag {
			return deps.NotDone("%s became unavailable before it had tagged %s; repeat the command", c.Executor, target.Name), nil
		}
	}
	return verdict, nil
}
