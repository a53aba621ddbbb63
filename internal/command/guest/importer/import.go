// Package importer implements guest.import, which copies a guest from another hypervisor. It plans the disks, and the devices
// for which the guest has drivers; package provision writes the volumes and defines the guest.
package importer

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/imageimport"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/appliance"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Types declares the command types of this package.
func Types(d deps.Deps) []deps.Type {
	return []deps.Type{
		{
			Name: api.KindGuestImport, Access: deps.Members,
			Kind: newvolumes.Kind(d, guestImport{provision.Base{Deps: d}}), Recovery: deps.OnlyCreates,
		},
	}
}

// guestImport implements guest.import. It runs on the host that was asked, because a path is meaningful only there.
type guestImport struct{ provision.Base }

var _ newvolumes.Publisher[provision.Plan] = guestImport{}

func (guestImport) Unplanned(a api.GuestImportArgs) provision.Plan {
	return provision.Plan{Name: a.Name}
}

func (k guestImport) Plan(ctx context.Context, a api.GuestImportArgs) (command.Plan, error) {
	d, err := k.draft(ctx, a)
	if err != nil {
		return command.Plan{}, refuse.TimeoutAsRefusal(err)
	}
	out, err := k.CompletePlan(ctx, d)
	if a.KeepUUID {
		out.Targets = append(out.Targets, command.GuestTarget("uuid "+d.UUID, d.Name))
	}
	out.Backend = true
	out.Notes = slices.Concat(d.Import.Changes(), d.Moved, sourceNotes(d.Plan), out.Notes)
	out.Remedies = append(out.Remedies, progressOfCopy(d.Name))
	return out, err
}

func (k guestImport) draft(ctx context.Context, a api.GuestImportArgs) (*provision.Draft, error) {
	if err := cmp.Or(refuse.InvalidBandwidth(a.Bandwidth), provision.CheckOS(a.OS)); err != nil {
		return nil, err
	}
	p := provision.ImportPlan{}
	if a.Convert {
		program, err := k.findConverter(ctx)
		if err != nil {
			return nil, err
		}
		p.Conversion = &provision.Conversion{Program: program}
	}
	g, err := k.read(ctx, a)
	if err != nil {
		return nil, err
	}
	if a.StartNow {
		if err := k.checkStartNow(ctx, g); err != nil {
			return nil, err
		}
	}
	name, err := guestName(a, g)
	if err != nil {
		return nil, err
	}
	if a.KeepUUID {
		if err := k.CheckUUID(ctx, g.UUID, ""); err != nil {
			return nil, err
		}
		p.KeptUUID = g.UUID
	}
	tags, err := provision.GuestTags(a.Tags)
	if err != nil {
		return nil, err
	}
	d, err := k.NewDraft(ctx, provision.Spec{
		Name: name, VG: a.VG, CPU: a.CPU, Machine: a.Machine, Legacy: prefersI440FX(g), Memory: g.Memory, CPUs: g.CPUs,
		UEFI: g.UEFI, SecureBoot: g.SecureBoot, TPM: g.TPM, HA: a.HA, Start: a.Start || a.StartNow,
		Windows: a.OS == provision.OSWindows || (a.OS == "" && g.Windows), UUID: p.KeptUUID, Tags: tags,
	})
	if err != nil {
		return nil, err
	}
	p.Descriptor = g.Descriptor
	p.Digests = g.Digests
	p.Dropped = g.Dropped
	p.Protect = g.Protected
	if a.Name == "" && domainedit.SimplifyName(g.Name) != g.Name {
		p.Replaced = append(p.Replaced,
			fmt.Sprintf("the name %q became %q, because AppArmor does not allow some of its characters", g.Name, name))
	}
	d.Import = p
	return d, k.addDevices(ctx, d, a, g)
}

// addDevices gives a draft the firmware state, interfaces and disks of its source.
func (k guestImport) addDevices(ctx context.Context, d *provision.Draft, a api.GuestImportArgs, g appliance.Guest) error {
	networks, err := d.MapNetworks(g.NICs, a.Networks)
	if err != nil {
		return err
	}
	lacking, err := k.InspectHosts(ctx, d.Names, provision.HostQuery{UUID: d.UUID, Devices: optionalDevices(g)})
	if err != nil {
		return err
	}
	hw := hardware{Draft: d, source: g, lacking: lacking}
	if err := k.keepVariables(ctx, &hw); err != nil {
		return err
	}
	hw.setProcessorAndClock()
	hw.setIdentity()
	if err := hw.setLimits(); err != nil {
		return err
	}
	if err := hw.addInterfaces(networks); err != nil {
		return err
	}
	for i, from := range g.Disks {
		model := hw.controller(from)
		if err := hw.checkSectors(i, model); err != nil {
			return err
		}
		target := hw.nextTarget(model)
		p, err := k.planDisk(ctx, from, k.Destinations().NewDiskName(ctx, d.VG, d.Name, target), a)
		if err != nil {
			return err
		}
		hw.attach(provision.Disk{Target: target, Plan: p, Packed: from.Packed}, model, i)
	}
	keepLabels(d.Domain.Devices.Disks)
	hw.addSpareDrive()
	hw.noteChipset()
	if a.Convert {
		d.Import.Conversion.Domain, err = conversionDomain(d.Disks, g)
	}
	return err
}

// read describes a source that the caller may read.
func (k guestImport) read(ctx context.Context, a api.GuestImportArgs) (appliance.Guest, error) {
	path, err := k.UserFiles().SourcePath(ctx, a.Source)
	if err != nil {
		return appliance.Guest{}, err
	}
	r := appliance.Reader{Files: k.Files, Stat: k.UserFiles().StatSource, Storages: map[string]string{}}
	for _, mapping := range a.Storages {
		name, dir, _ := strings.Cut(mapping, "=")
		switch {
		case !command.ByRoot(ctx):
			return appliance.Guest{}, refuse.RootOnly("specify --storage")
		case name == "" || !filepath.IsAbs(dir) || r.Storages[name] != "":
			return appliance.Guest{}, refuse.BadRequest("invalid --storage %q; specify NAME=DIR with an absolute path, once for each storage",
				mapping)
		default:
			r.Storages[name] = dir
		}
	}
	if command.ByRoot(ctx) {
		r.External = func(path string) (hostfile.File, error) { return k.Ingest().IdleFile(ctx, path) }
	}
	return r.Read(ctx, path)
}

func guestName(a api.GuestImportArgs, g appliance.Guest) (string, error) {
	if a.Name != "" {
		return a.Name, nil
	}
	file := filepath.Base(g.Descriptor.Path)
	name := domainedit.SimplifyName(cmp.Or(strings.TrimSpace(g.Name), strings.TrimSuffix(file, filepath.Ext(file))))
	if err := domainedit.CheckName(name); err != nil {
		return "", refuse.BadRequest("%s has an %v; specify another with --name", a.Source, err)
	}
	return name, nil
}

func (k guestImport) planDisk(
	ctx context.Context, from appliance.Disk, volume string, a api.GuestImportArgs,
) (p imageimport.Plan, err error) {
	if from.Capacity > copyplan.MaxSize {
		return imageimport.Plan{}, refuse.BadRequest("%s states the invalid disk size of %d bytes; correct it", a.Source, from.Capacity)
	}
	capacity := copyplan.RoundUp(from.Capacity, copyplan.Sector)
	if from.Blank() {
		return k.Ingest().Blank(ctx, volume, capacity)
	}
	packed := from.Packed.File.Path != ""
	if packed {
		p, err = k.Ingest().Blank(ctx, volume, capacity)
		p.Source = from.Packed.File.Name()
	} else {
		p, err = k.Ingest().Inspected(ctx, from.Image, volume, capacity, from.Backing...)
	}
	if err != nil {
		return p, err
	}
	p.Bandwidth = a.Bandwidth
	if defers(a, from) { // a conversion writes far less than the room that is reserved for the copy
		return k.Ingest().Deferred(ctx, p)
	}
	if !a.Convert && !packed {
		return p, nil
	}
	// The amount of data is unknown, and nothing extends the volume while it is written. It is trimmed when it is committed.
	full, err := k.Sizer().VolumeSize(ctx, p.ToFormat, p.Size, copyplan.Sector, p.Options...)
	if p.Bytewise {
		full += p.Need
	}
	p.Need = max(p.Need, full)
	return p, err
}

func (k guestImport) Product(c command.Command, p provision.Plan) newvolumes.Product {
	out := k.Base.Product(c, p)
	out.Action = "import guest " + p.Name
	out.NoJob = false
	if p.Import.Conversion != nil {
		out.Notes.Add("virt-v2v installed virtio drivers")
	}
	for _, replaced := range p.Import.Replaced {
		out.Notes.Add("%s", replaced)
	}
	if len(p.Import.Dropped) > 0 {
		out.Notes.Add("dropped %s", strings.Join(p.Import.Dropped, ", "))
	}
	if needsSource(p) {
		out.Notes.Add(sourceNote, progressOfCopy(p.Name))
	}
	if disks := p.Import.Excluded; len(disks) > 0 {
		exclusion := api.BackupExcludeArgs{Guest: p.Name, Disks: disks}
		out.Optional = append(out.Optional, command.NewRequest(api.KindBackupExclude, "", exclusion))
	}
	if p.Import.Protect {
		protection := api.GuestSetArgs{Guest: p.Name, Protect: new(true)}
		out.Optional = append(out.Optional, command.NewRequest(api.KindGuestSet, "", protection))
	}
	return out
}

func (k guestImport) Prepare(ctx context.Context, w activation.Owner, p provision.Plan, outputs []dest.Dest) (steps []job.Step, _ error) {
	if len(p.Import.Digests) > 0 {
		steps = job.Steps("checking the manifest", step.ManifestStep(p.Import.Digests...))
	}
	copies, err := k.Base.Prepare(ctx, w, p, outputs)
	if err != nil {
		return nil, err
	}
	// VMware rewrites the descriptor when it starts the guest, perhaps after the first disk was copied.
	steps = slices.Concat(steps, copies, job.Steps("", step.UnchangedStep(p.Import.Descriptor)))
	if p.Import.Conversion == nil {
		return steps, nil
	}
	converting, err := k.conversionSteps(ctx, p)
	return append(steps, converting...), err
}

// Publish implements newvolumes.Publisher.
func (k guestImport) Publish(ctx context.Context, w activation.Owner, p provision.Plan) (newvolumes.Notes, error) {
	err := k.checkMACs(ctx, p)
	if api.KindOf(err) == api.KindInUse { // as for the name, a host that has failed must not block the command
		return nil, err
	}
	return k.Base.Publish(ctx, w, p)
}

// checkMACs verifies that no other guest has taken a MAC address during the copy.
func (k guestImport) checkMACs(ctx context.Context, p provision.Plan) error {
	if len(p.Import.MACs) == 0 {
		return nil
	}
	live, _, err := k.Engine.Membership(ctx, p.VG)
	if err != nil {
		return err
	}
	_, err = k.InspectHosts(ctx, append(live, k.Host), provision.HostQuery{UUID: p.UUID, MACs: p.Import.MACs})
	return err
}
