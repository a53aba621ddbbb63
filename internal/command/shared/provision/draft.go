package provision

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"uuid"

	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/silence"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/libvirt/gueststate"
	"virtlvm/internal/san/lvm"
)

// Draft is a plan in the making. A command gets it from NewDraft, adds its disks and interfaces, and calls CompletePlan.
type Draft struct {
	Plan
	Cluster
	Domain     *libvirtxml.Domain
	tags       []string
	additions  domainedit.Edit // what the finished definition gets besides Domain
	Interfaces []domainedit.Interface
	Moved      []string // the imported interfaces whose network has another name
}

// NewDraft checks a spec against all hosts, and returns a guest without disks and interfaces.
func (k Base) NewDraft(ctx context.Context, s Spec) (*Draft, error) {
	if err := domainedit.CheckName(s.Name); err != nil {
		return nil, refuse.BadRequest("%v", err)
	}
	if err := CheckSize(s.Memory, s.CPUs); err != nil {
		return nil, err
	}
	vg, err := k.chooseVG(ctx, s.VG)
	if err != nil {
		return nil, err
	}
	d := &Draft{Plan: Plan{
		Name: s.Name, UUID: cmp.Or(s.UUID, uuid.NewV4().String()), VG: vg.Name,
		Register: vg.LockType == model.LockSanlock, HA: s.HA, Start: s.Start,
	}}
	d.tags = s.Tags
	live, down, unlisted := k.Engine.Membership(ctx)
	checked := make(chan error, 1)
	go func(p Plan) {
		defer close(checked)
		checked <- k.checkName(ctx, p)
	}(d.Plan)
	d.Cluster, err = k.Survey(ctx, live, down)
	if err := cmp.Or(<-checked, unlisted, err); err != nil {
		return nil, err
	}

	if d.Cluster.Hosts[0].Type != "kvm" {
		d.Warnings = append(d.Warnings, k.Host+" has no KVM, so the guest is emulated and slow")
	}
	if err := d.Check(s); err != nil {
		return nil, err
	}
	if err := k.checkNVRAM(s); err != nil {
		return nil, err
	}
	if err := k.checkHA(ctx, d.Plan); err != nil {
		return nil, err
	}
	d.Domain, err = d.newDomain(s)
	if err != nil {
		return nil, err
	}
	if !s.Start {
		return d, nil
	}
	return d, k.CheckMemory(ctx, d.Cluster, d.Name, d.UUID, s.Memory)
}

func (k Base) chooseVG(ctx context.Context, name string) (lvm.VG, error) {
	if vg, found := k.listedVG(ctx, name); found {
		return vg, nil
	}
	managed, err := k.Engine.ManagedVGs(ctx, name)
	if len(managed) > 1 {
		managed = slices.DeleteFunc(managed, func(vg string) bool { return k.Engine.Evacuating(ctx, vg) })
	}
	switch {
	case err != nil:
		return lvm.VG{}, err
	case len(managed) == 0:
		return lvm.VG{}, refuse.BadRequest("%s has no managed volume group; create or join one with %s", k.Host, api.Advise("virtlvm setup"))
	case len(managed) > 1:
		return lvm.VG{}, refuse.BadRequest("there are several volume groups (%s); select one with --vg", strings.Join(managed, ", "))
	}
	all, err := k.Engine.Groups(ctx)
	if i := slices.IndexFunc(all, func(vg lvm.VG) bool { return vg.Name == managed[0] }); i >= 0 {
		return all[i], nil
	}
	return lvm.VG{}, cmp.Or(err, refuse.BadRequest("volume group %s was removed", managed[0]))
}

// listedVG finds a managed VG by one of its volumes. That spares a vgs, because a plan lists all volumes anyway.
func (k Base) listedVG(ctx context.Context, name string) (vg lvm.VG, found bool) {
	volumes, err := k.Engine.ManagedVolumes(ctx)
	i := slices.IndexFunc(volumes, func(v model.Volume) bool { return v.VG == name })
	if err != nil || i < 0 {
		return lvm.VG{}, false
	}
	v, err := k.Engine.Lookup(ctx, volumes[i].Name()) // this awaits the daemon's initial scan
	return lvm.VG{Name: v.VG, LockType: v.LockType}, err == nil
}

// checkName verifies that no host and no record has another guest with the name.
func (k Base) checkName(ctx context.Context, p Plan) error {
	g, err := k.Lookup().Identify(ctx, lookup.Query{Name: p.Name, UUID: p.UUID})
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return err
	}
	err = deps.SilenceOf(k.Deps).CheckName(ctx, g, p.Name, p.UUID)
	if err == nil && !p.Register {
		err = silence.Wait(g.Hosts.Silent, silence.NameUnrecorded)
	}
	entry, found := k.Registry.Lookup(p.Name)
	isAnothers := found && entry.UUID != p.UUID
	if isAnothers && api.KindOf(err) != api.KindInUse {
		return refuse.InUse("another guest named %s is registered; specify an unused name", p.Name)
	}
	return err
}

// checkNVRAM refuses the name of an undefined guest whose UEFI variables libvirt would hand to the new one.
func (k Base) checkNVRAM(s Spec) error {
	for _, suffix := range []string{"_VARS.fd", "_VARS.qcow2"} {
		path := gueststate.LibvirtDir + "/qemu/nvram/" + s.Name + suffix
		if _, err := os.Lstat(k.Resolver.Root + path); err == nil && s.UEFI {
			return refuse.InUse("%s already exists on %s; specify another name, or remove that file", path, k.Host)
		}
	}
	return nil
}

func (k Base) checkHA(ctx context.Context, p Plan) error {
	if !p.HA {
		return nil
	}
	if !p.Register {
		return refuse.Unsupported("automatic restart requires sanlock, which %s does not use; omit --ha", p.VG)
	}
	return k.CheckRestart(ctx, p.VG)
}

// CompletePlan verifies that the volumes can be created, and returns the plan.
func (k Base) CompletePlan(ctx context.Context, d *Draft) (out command.Plan, err error) {
	if err := k.checkVolumes(ctx, d.Plan); err != nil {
		return out, err
	}
	d.Definition, err = d.definition()
	if err != nil {
		return out, err
	}
	if err := k.CheckHardware(ctx, d); err != nil {
		return out, err
	}
	if err := k.CheckInterfaces(ctx, d.Cluster, d.UUID, d.Interfaces); err != nil {
		return out, err
	}
	if err := k.planBootKeys(ctx, d); err != nil {
		return out, err
	}
	api.WarnAll(ctx, api.WarnPlacement, d.Warnings)
	// The guest itself is not a target, so that the commands which enable its restart and start it are accepted.
	out = command.Plan{
		Targets:    []command.Target{command.GuestTarget("name "+d.Name, d.Name)},
		Definition: d.Definition, Notes: d.Warnings, Remedies: []api.Remedy{updateOfBootKeys(d.Name)}, Once: true,
	}
	for _, disk := range d.Disks {
		v := api.PlannedVolume{
			Volume: disk.Source, Guest: d.Name, Disk: disk.Target, Tier: api.TierLightweight, To: disk.Volume, Reason: disk.method(),
		}
		if disk.copied() {
			v.Tier = api.TierFull
			v.Bytes = disk.Size
			out.Backend = true
		}
		out.Targets = append(out.Targets, disk.Targets()...)
		out.Volumes = append(out.Volumes, v)
	}
	out.Record = d.Plan
	return out, nil
}

func (k Base) checkVolumes(ctx context.Context, p Plan) error {
	extent, free, err := k.Engine.ExtentSize(ctx, p.VG)
	if err != nil {
		return err
	}
	var need int64
	if p.Register {
		need = copyplan.RoundUp(record.InitialSize, extent)
	}
	for _, d := range p.Disks {
		need += copyplan.RoundUp(d.Need, extent)
	}
	if need > free {
		return k.Sizer().NoRoom(ctx, p.VG, need, free)
	}
	return nil
}
