// Package clone implements guest.clone. The new volumes remain tagged as incomplete until the new guest is defined and registered.
// The definition is the commit point: an earlier failure removes everything, and a later one is retried.
package clone

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"uuid"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestClone, Access: deps.Members, Kind: newvolumes.Kind(d, guestClone{d}), Recovery: deps.OnlyCreates,
			Locks: deps.KeepsContent,
		},
	}
}

type guestClone struct{ deps.Deps }

var (
	_ newvolumes.Placer[api.CloneArgs] = guestClone{}
	_ newvolumes.Publisher[plan]       = guestClone{}
)

// plan is the stored plan.
type plan struct {
	api.CloneArgs
	UUID string `json:"uuid"` // of the new guest
	// Digest identifies the source's definition, which is not stored because it can contain passwords.
	Digest string      `json:"digest"`
	Disks  []disk      `json:"disks,omitempty"`
	State  []stateFile `json:"state,omitempty"`
	// Shared lists the targets of the shareable disks, which both guests write.
	Shared []string `json:"shared,omitempty"`
	// NotInherited is the result of membership.Withheld.List.
	NotInherited []string `json:"not_inherited,omitempty"`
	// Interfaces are the changes of the clone's interfaces.
	Interfaces []domainedit.Interface `json:"interfaces,omitempty"`
	// Seed is set if the arguments replace a part of the seed.
	Seed *provision.SeedPlan `json:"seed,omitempty"`
}

// copies reports whether any disk needs a job.
func (p plan) copies() bool { return slices.ContainsFunc(p.Disks, disk.needsJob) }

func (p plan) newVolumes() (names []string) {
	for _, d := range p.Disks {
		names = append(names, d.To)
	}
	return names
}

func (k guestClone) Place(ctx context.Context, a api.CloneArgs) (string, error) {
	return k.Lookup().Place(ctx, a.Guest)
}

func (guestClone) Unplanned(a api.CloneArgs) plan { return plan{CloneArgs: a} }

func (k guestClone) Plan(ctx context.Context, a api.CloneArgs) (command.Plan, error) {
	p, err := newPlan(ctx, a)
	if err != nil {
		return command.Plan{}, err
	}
	original, err := k.checkHosts(ctx, p)
	if err != nil {
		return command.Plan{}, err
	}
	src, err := k.readSource(ctx, a)
	if err != nil {
		return command.Plan{}, err
	}
	p.Digest = src.digest()
	p.NotInherited = k.withheld(src, a)
	if src.snapshot == nil {
		api.WarnAll(ctx, api.WarnNotChecked, original.Caveats())
	}
	warn(ctx, src)

	kept, err := k.planDisks(ctx, &p, src.Domain)
	if err != nil {
		return command.Plan{}, err
	}
	if err := k.completePlan(ctx, &p, src); err != nil {
		return command.Plan{}, err
	}
	if err := k.newGuest(p).CheckRegistrable(ctx, p.newVolumes(), original.Hosts.Silent); err != nil {
		return command.Plan{}, err
	}

	out := command.Plan{Targets: p.targets(src), Record: p, Once: true, Backend: p.copies()}
	for _, d := range p.Disks {
		out.Volumes = append(out.Volumes, d.planned(a.Guest))
	}
	out.Volumes = append(out.Volumes, kept...)
	out.Notes, err = k.newGuest(p).Notes(ctx, p.newVolumes(), p.NotInherited)
	return out, err
}

// completePlan adds and checks what depends on the planned disks.
func (k guestClone) completePlan(ctx context.Context, p *plan, src source) (err error) {
	for i := range p.Disks {
		if err := k.admit(ctx, &p.Disks[i]); err != nil {
			return err
		}
	}
	if err := k.planOptions(ctx, p, src); err != nil {
		return err
	}
	p.State, err = k.planState(*p, src)
	if err != nil {
		return err
	}
	return k.checkVolumes(ctx, *p, src)
}

func (p plan) targets(src source) []command.Target {
	original := command.GuestTarget(src.UUID, src.Name)
	if src.snapshot != nil { // the guest can be stopped, migrated and backed up meanwhile
		original = command.GuestTarget("snapshot of "+src.UUID, src.Name)
	}
	original.Shared = true

	targets := []command.Target{original, command.GuestTarget("name "+p.Name, p.Name)}
	for _, d := range p.Disks {
		if d.locksSource() {
			targets = append(targets, command.Target{Volume: d.Copy.SourceID, Name: d.From, Shared: d.Copy.Shared})
		}
		targets = append(targets, command.PlannedTarget(d.To))
	}
	return targets
}

// newPlan checks the arguments that depend on nothing else.
func newPlan(ctx context.Context, a api.CloneArgs) (p plan, err error) {
	if err := cmp.Or(domainedit.CheckName(a.Name), refuse.InvalidBandwidth(a.Bandwidth), provision.CheckNetworks(a.Networks)); err != nil {
		return p, refuse.BadRequest("%v", err)
	}
	if a.Linked && a.Snapshot != "" {
		return p, refuse.BadRequest("--linked and --snapshot cannot be used together")
	}
	p = plan{CloneArgs: a, UUID: uuid.NewV4().String()}
	p.Tags, err = provision.GuestTags(a.Tags)
	if err != nil {
		return p, err
	}
	p.Seed, err = provision.PlanSeed(ctx, a.SSHKeys, a.UserData, a.NetworkConfig, a.Addressing)
	return p, err
}

// warn names what the clone lacks, or shares with its source.
func warn(ctx context.Context, src source) {
	if len(src.omitted) > 0 {
		api.Warn(ctx, api.WarnOther, "", "the clone lacks the disks that are not in the snapshot: %s", strings.Join(src.omitted, ", "))
	}
	outline, _ := domain.ReadOutline(src.xml) //nolint:errcheck // it has just been parsed
	if len(outline.Ports) > 0 {
		api.Warn(ctx, api.WarnOther, "", "the clone also listens on port %s, so it cannot run on the same host as %s; change that with %s",
			strings.Join(outline.Ports, ", "), src.Name, api.Advise("virsh edit"))
	}
}

// withheld lists the settings of the source that the clone does not get.
func (k guestClone) withheld(src source, a api.CloneArgs) []string {
	entry, _ := k.Registry.Lookup(src.UUID)
	isRestarted := entry.Guest != nil && entry.Guest.HA != nil
	_, err := os.Lstat(filepath.Join(k.Dirs.Definitions, "autostart", src.Name+".xml"))
	return membership.Withheld{
		Tags:      slices.DeleteFunc(slices.Clone(src.Tags), func(tag string) bool { return slices.Contains(a.Tags, tag) }),
		Restart:   isRestarted && !a.HA,
		Rules:     entry.Rules(),
		KeptHosts: membership.KeptHosts(entry.Rules().Hosts, src.xml),
		Autostart: err == nil,
	}.List()
}

// planDisks adds the disks that get a new volume to the plan, and returns those that both guests will use.
func (k guestClone) planDisks(ctx context.Context, p *plan, src *domain.Domain) (kept []api.PlannedVolume, err error) {
	for _, from := range src.Disks {
		if from.Role == model.RoleShareable {
			p.Shared = append(p.Shared, from.Target)
		}
		if from.Role != model.RoleWritable && from.Drive() {
			kept = append(kept, api.PlannedVolume{
				Volume: cmp.Or(from.Source.Path, from.Source.Volume), Guest: src.Name, Disk: from.Target, Tier: api.TierStays,
				Reason: fmt.Sprintf("%s; both guests use it", from.Role),
			})
			continue
		}
		if from.Transient {
			return nil, refuse.Unsupported("cannot clone disk %s of guest %s: libvirt supports <transient/> only for files; "+
				"detach the disk, or remove that element with %s", from.Target, src.Name, api.Advise("virsh edit"))
		}
		d, needed, err := k.planDisk(ctx, *p, src, from)
		if err != nil {
			return nil, api.Errorf(api.KindOf(err), "cannot clone disk %s of guest %s: %v", from.Target, src.Name, err)
		}
		if needed {
			p.Disks = append(p.Disks, d)
		}
	}
	if err := p.checkLinked(src.Name); err != nil {
		return nil, err
	}
	return kept, k.planNewSeed(ctx, p, src)
}

// checkLinked refuses --linked if no disk of the clone would have a backing image.
func (p plan) checkLinked(original string) error {
	if !p.Linked || slices.ContainsFunc(p.Disks, func(d disk) bool { return d.Backing != "" }) {
		return nil
	}
	example := "VG/LV"
	if len(p.Disks) > 0 && p.Disks[0].File == nil {
		example = p.Disks[0].From
	}
	return refuse.BadRequest("no writable disk of guest %s is a template; run %s first, or omit --linked",
		original, api.Advise("virtlvm volume template %s", example))
}

// checkVolumes verifies that the sources are free, and that the new volumes fit.
func (k guestClone) checkVolumes(ctx context.Context, p plan, src source) error {
	need := map[string]int64{}
	for _, d := range p.Disks {
		if err := k.checkFree(ctx, d, src); err != nil {
			return err
		}
		vg := managedlv.VGOf(d.To)
		extent, free, err := k.Engine.ExtentSize(ctx, vg)
		if err != nil {
			return err
		}
		need[vg] += copyplan.RoundUp(d.Need, extent)
		if need[vg] > free {
			return k.Sizer().NoRoom(ctx, vg, need[vg], free)
		}
	}
	return nil
}

// checkFree verifies that the command can lock the source of a disk.
func (k guestClone) checkFree(ctx context.Context, d disk, src source) error {
	if !d.locksSource() {
		return nil
	}
	v := d.content.Volume
	if src.snapshot != nil {
		return k.Locking().UnlessRetained(ctx, v, k.Engine.Free(ctx, src.work("planned"), v, d.Copy.Role()))
	}
	return k.Locking().UnlessRetained(ctx, v, k.Sources().Readable(ctx, v, d.Copy.Shared))
}
