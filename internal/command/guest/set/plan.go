package set

import (
	"bytes"
	"cmp"
	"context"
	"reflect"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
	"virtlvm/internal/libvirt/platform"
)

func (k guestSet) Place(ctx context.Context, a api.GuestSetArgs) (string, error) {
	host, err := k.HostOf(ctx, a.Guest)
	if err != nil {
		return "", err
	}
	if a.SeedChange != (api.SeedChange{}) {
		return host, k.Require(ctx, api.FeatureDisks, host)
	}
	if len(a.AddTags)+len(a.RemoveTags) > 0 {
		return host, k.Require(ctx, api.FeatureTags, host)
	}
	if a.Freeze != nil {
		return host, k.Require(ctx, api.FeatureOffsite, host)
	}
	if a.PanicDevice != nil {
		return host, k.Require(ctx, api.FeatureFailover, host)
	}
	return host, k.Require(ctx, api.FeatureSettings, host)
}

func (k guestSet) Plan(ctx context.Context, a api.GuestSetArgs) (out command.Plan, _ error) {
	if reflect.DeepEqual(a, api.GuestSetArgs{Guest: a.Guest}) {
		return out, deps.BadRequest("no setting of guest %s is specified", a.Guest)
	}
	g, err := k.Lookup().Resolve(ctx, a.Guest)
	if err != nil {
		return out, err
	}
	p := setPlan{Guest: g.Name, UUID: g.UUID}
	if !reflect.DeepEqual(a, api.GuestSetArgs{Guest: a.Guest, Protect: a.Protect, Freeze: a.Freeze, SeedChange: a.SeedChange}) {
		err = k.planEdit(ctx, &p, g, a)
	}
	if err == nil && a.SeedChange != (api.SeedChange{}) {
		err = k.planReseed(ctx, &p, g, a.SeedChange)
	}
	if err == nil && a.Protect != nil {
		err = k.planProtection(ctx, &p, g, *a.Protect)
	}
	if err == nil && a.Freeze != nil && *a.Freeze == deps.NoFreeze(ctx, k.Deps, p.UUID) {
		p.Freeze = a.Freeze
		err = k.planRecorded(ctx, &p, g, "freezing of file systems", *a.Freeze)
		k.warnIgnored(ctx, !*a.Freeze, api.FeatureOffsite, "that setting")
	}
	if err != nil {
		return out, api.Errorf(api.KindOf(err), "cannot change guest %s: %v", a.Guest, err)
	}
	out = command.Plan{Targets: []command.Target{deps.GuestTarget(p.UUID, p.Guest)}}
	if p.Seed != nil {
		out.Targets = append(out.Targets, p.Seed.Volume)
	}
	for _, change := range p.Changes {
		out.Guests = append(out.Guests, api.PlannedGuest{Guest: p.Guest, Reason: change})
	}
	if len(out.Guests) == 0 {
		out.Guests = []api.PlannedGuest{{Guest: p.Guest, Reason: "its definition already has these settings"}}
	}
	out.Record = p
	return out, nil
}

// editable returns this host's definition of a guest, if it is the current one and can change now.
func (k guestSet) editable(g lookup.Guest, onlyTags bool) (*domain.Domain, []byte, error) {
	if err := cmp.Or(g.CheckHere(), g.CheckCurrent()); err != nil {
		return nil, nil, err
	}
	if err := g.CheckNotSaved(); err != nil && !onlyTags {
		return nil, nil, err
	}
	if _, err := k.Local().Running(g.Name); g.Running() && err != nil {
		return nil, nil, err
	}
	dom, err := k.Local().Definition(g.Name, g.UUID)
	if dom == nil {
		return nil, nil, cmp.Or(err, deps.InUse("it is not defined on %s; register it, or define it there", k.Host))
	}
	doc, err := k.Lookup().Document(dom.Name)
	return dom, doc, err
}

func (k guestSet) planEdit(ctx context.Context, p *setPlan, g lookup.Guest, a api.GuestSetArgs) error {
	tags := api.GuestSetArgs{Guest: a.Guest, Protect: a.Protect, Freeze: a.Freeze, AddTags: a.AddTags, RemoveTags: a.RemoveTags}
	p.OnlyTags = reflect.DeepEqual(a, tags)
	dom, before, err := k.editable(g, p.OnlyTags)
	if err = cmp.Or(provision.CheckSize(cmp.Or(a.Memory, provision.DefaultMemory), cmp.Or(a.CPUs, 1)),
		checkDescription(a.Description), err); err != nil {
		return err
	}
	p.Edit = &derive.Edit{CPUs: a.CPUs, Memory: deps.RoundUp(a.Memory, deps.Mebibyte), Description: a.Description, Panic: a.PanicDevice}
	if a.PanicDevice != nil && !*a.PanicDevice && dom.Panic.Managed {
		api.Warn(ctx, api.WarnProtection, "", "a crash of the operating system of guest %s is no longer noticed", g.Name)
	}
	if p.Edit.Tags, err = k.planTags(ctx, dom, a); err != nil {
		return err
	}
	if g.Running() {
		p.Live = &derive.Edit{Description: a.Description, Tags: p.Edit.Tags}
	}
	for _, name := range a.Boot {
		name = strings.ToLower(strings.TrimSpace(name))
		p.Edit.Boot = append(p.Edit.Boot, cmp.Or(map[string]string{"hd": "disk", "cd": "cdrom", "net": "network", "pxe": "network"}[name], name))
	}
	now, _ := k.Local().Running(g.Name) //nolint:errcheck // editable has checked it
	h, err := derive.ReadHardware(now.XML, before)
	if err == nil && a.AddCDROM {
		err = planCDDrive(p.Edit, g, dom, h)
	}
	if err == nil && a.TuneDisks {
		host, unread := k.Virt.Platform(ctx)
		tolerate.Warn(ctx, "determine whether QEMU supports I/O threads", unread)
		p.Edit.Tuning, err = tuning(ctx, k.Deps, dom, host)
	}
	if err == nil && (a.CPUs != 0 || a.Memory != 0 || a.CPU+a.Network+a.Interface != "" || len(a.AddNetworks)+len(a.RemoveNetworks) > 0) {
		err = k.planHardware(ctx, p, before, h, a)
	}
	after, invalid := p.Edit.Apply(before)
	if err = cmp.Or(err, invalid); err == nil {
		after, err = k.Updater().Finish(ctx, after)
	}
	if err != nil {
		return err
	}
	p.Changes, err = derive.Differences(before, after)
	if tags := p.Edit.Tags; tags != nil && !slices.Equal(*tags, dom.Tags) {
		p.Changes = append(p.Changes, "tags: "+cmp.Or(strings.Join(*tags, ", "), "none"))
	}
	if len(p.Changes) == 0 && !bytes.Equal(before, after) {
		p.Changes = []string{"settings of its devices"}
	}
	return err
}

func checkDescription(text *string) error {
	if text == nil {
		return nil
	}
	return api.CheckDescription(*text)
}

// planCDDrive adds a CD drive, unless the definition has an empty one.
func planCDDrive(e *derive.Edit, g lookup.Guest, dom *domain.Domain, h *derive.Hardware) (err error) {
	if i := slices.IndexFunc(dom.Drives, func(d domain.Drive) bool { return d.Device == "cdrom" && d.Empty }); i >= 0 {
		e.CDDrive = dom.Drives[i].Target
		return nil
	}
	bus := h.CDBus()
	e.CDDrive = derive.FreeTarget(bus, func(name string) bool { return g.HasTarget(name) || h.HasDrive(name) })
	if e.CDSlot, err = h.Place(e.CDDrive, bus); err != nil {
		return deps.Unsupported("%v; add the CD drive with 'virsh edit'", err)
	}
	return nil
}

// planHardware plans what depends on the hosts that may run the guest.
func (k guestSet) planHardware(ctx context.Context, p *setPlan, before []byte, h *derive.Hardware, a api.GuestSetArgs) (err error) {
	live, down, unread := k.Engine.Membership(ctx)
	tolerate.Warn(ctx, "check the change against all hosts", unread)
	if e, _ := k.Registry.Lookup(p.UUID); e.Guest != nil {
		live = slices.DeleteFunc(live, func(host string) bool { return !e.Guest.HA.Allows(host) })
	}
	d := &provision.Draft{Plan: provision.Plan{Name: p.Guest}}
	if d.Cluster, err = k.Survey(ctx, live, down); err != nil {
		return err
	}
	d.Warnings = slices.DeleteFunc(d.Warnings, func(text string) bool { return strings.HasSuffix(text, provision.WithoutKVM) })
	if err := d.Check(provision.Spec{CPUs: a.CPUs}); err != nil {
		return err
	}
	if err := checkTotalMemory(d, a.Memory); err != nil {
		return err
	}
	if a.CPU != "" {
		cpu, err := d.ChooseCPU(provision.Spec{CPU: strings.TrimPrefix(a.CPU, "best")})
		if err == nil {
			p.Edit.CPU, err = cpu.Marshal()
		}
		if err != nil {
			return err
		}
	}
	now, err := derive.Settings(before)
	if err == nil {
		p.Edit.Interfaces, err = changeInterfaces(d, now.Interfaces, h, a)
	}
	if err != nil {
		return err
	}
	if p.Live != nil {
		p.Live.Interfaces = liveInterfaces(ctx, h, p.Edit.Interfaces)
	}
	api.WarnAll(ctx, api.WarnPlacement, d.Warnings)
	after, err := p.Edit.Apply(before)
	if d.Definition = string(after); err == nil && a.CPUs > now.CPUs { // the limit depends on the machine type
		err = k.CheckHardware(ctx, d)
	}
	if err != nil {
		return err
	}
	return k.CheckInterfaces(ctx, d.Cluster, p.UUID, p.Edit.Interfaces)
}

func checkTotalMemory(d *provision.Draft, memory int64) error {
	fits := func(h platform.Host) bool { return h.Memory == 0 || memory < h.Memory }
	if !slices.ContainsFunc(d.Hosts, fits) {
		largest := slices.MaxFunc(d.Hosts, func(a, b platform.Host) int { return cmp.Compare(a.Memory, b.Memory) })
		return deps.Unsupported("no host has more than %s of memory; specify less than that", api.FormatSize(largest.Memory))
	}
	if hosts := d.Lacking(fits); hosts != "" {
		d.Warnings = append(d.Warnings, "the guest no longer fits into the memory of "+hosts+", not even for an automatic restart")
	}
	return nil
}

func (k guestSet) planProtection(ctx context.Context, p *setPlan, g lookup.Guest, wanted bool) error {
	if now, err := k.Protected(ctx, p.UUID); err != nil || now == wanted {
		return err
	}
	p.Protect = &wanted
	k.warnIgnored(ctx, wanted, api.FeatureSettings, "delete protection")
	return k.planRecorded(ctx, p, g, "delete protection", wanted)
}

// planRecorded plans the change of a setting in the guest's record.
func (k guestSet) planRecorded(ctx context.Context, p *setPlan, g lookup.Guest, setting string, on bool) (err error) {
	var images []string
	for _, d := range g.Disks {
		images = append(images, d.Top())
	}
	p.Changes = append(p.Changes, setting+": "+map[bool]string{true: "on", false: "off"}[on])
	p.VG, err = k.RecordVG(ctx, images)
	return err
}

// warnIgnored names the hosts that lack a feature which a setting needs.
func (k guestSet) warnIgnored(ctx context.Context, needed bool, feature, setting string) {
	live, _, err := k.Engine.Membership(ctx)
	tolerate.Warn(ctx, "check the releases of the other hosts", err)
	for _, host := range live {
		if needed && api.Outdated(k.Require(ctx, feature, host)) {
			api.Warn(ctx, api.WarnOutdated, host, "virtlvm on %s ignores %s; upgrade it", host, setting)
		}
	}
}
