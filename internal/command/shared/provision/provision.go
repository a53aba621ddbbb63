// Package provision has what guest.create and guest.import share to bring a new guest into the cluster. Each plans its own
// disks and devices. The new volumes remain incomplete until the guest is registered. That is the commit point: an earlier
// failure removes everything, and a later one is retried. guest.set checks its changes against the hosts with the same code,
// guest.clone plans the options of guest.create with it, and backup.restore resolves networks with it.
package provision

import (
	"context"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/dest"
	"virtlvm/internal/command/shared/guestdiff"
	"virtlvm/internal/command/shared/imageimport"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/membership"
	"virtlvm/internal/command/shared/newvolumes"
	"virtlvm/internal/disk/imagefile"
	"virtlvm/internal/engine/activation"
)

// Base implements newvolumes.Producer, except for Plan and Unplanned, and newvolumes.Publisher.
type Base struct{ deps.Deps }

var _ newvolumes.Publisher[Plan] = Base{}

// Plan is the stored plan.
type Plan struct {
	Name       string `json:"name"`
	UUID       string `json:"uuid"`
	VG         string `json:"vg"`
	Definition string `json:"definition"`
	Disks      []Disk `json:"disks"`
	// Register is set unless the volume group cannot store records.
	Register bool `json:"register,omitempty"`
	HA       bool `json:"ha,omitempty"`
	Start    bool `json:"start,omitempty"`
	// Medium and OtherMedium are existing volumes in CD drives.
	OtherMedium command.Target `json:"other_medium,omitzero"`
	Medium      command.Target `json:"medium,omitzero"`
	// Variables is for a guest with UEFI.
	Variables VariablesPlan `json:"variables,omitzero"`
	// Note is appended to the result.
	Note   string     `json:"note,omitempty"`
	Import ImportPlan `json:"import,omitzero"`
}

// Disk is the plan for one new volume.
type Disk struct {
	Target string `json:"target"`
	imageimport.Plan
	Seed *SeedPlan `json:"seed,omitempty"`
	// Packed is a compressed image that fills the empty volume.
	Packed imagefile.Image `json:"packed,omitzero"`
}

func (d Disk) isPacked() bool { return d.Packed.File.Path != "" }

func (d Disk) copied() bool { return d.isPacked() || (!d.Empty && d.Seed == nil) }

func (d Disk) method() string {
	switch {
	case d.Seed != nil:
		return "cloud-init seed"
	case d.copied():
		return "copy of " + d.Source
	case d.Source != "":
		return "overlay on " + d.Source
	}
	return "empty"
}

// Product implements newvolumes.Producer. The outputs are the new volumes.
func (k Base) Product(c command.Command, p Plan) newvolumes.Product {
	out := newvolumes.Product{
		Action:  "create guest " + p.Name,
		Success: fmt.Sprintf("guest %s was created and registered", p.Name),
		NoJob:   !slices.ContainsFunc(p.Disks, Disk.copied),
	}
	if !p.Register {
		out.Success = fmt.Sprintf("guest %s was created, and %s",
			p.Name, membership.NotRegistered(c.Executor, p.VG+" does not use sanlock"))
	}
	for _, d := range p.Disks {
		tags := model.WithDisk(d.Tags, model.NewDisk(p.UUID, c.Key+d.Volume))
		v := dest.NewVolume(k.Deps, activation.Owner{Key: c.Key}, d.Volume, tags...)
		v.KeepSize = !d.copied()
		out.Outputs = append(out.Outputs, v)
		out.Notes.Add("%s is %s (%s, %s)", d.Target, d.Volume, api.FormatSize(d.Size), d.method())
	}
	if p.Import.KeptUUID == "" {
		out.ClaimName(p.Name)
	}
	out.Notes.Add("%s", command.NoteOf(p.Note))
	out.Next = p.followUp().Requests()
	return out
}

func (p Plan) followUp() FollowUp { return FollowUp{Guest: p.Name, HA: p.HA, Start: p.Start} }

// Prepare implements newvolumes.Producer. It writes a seed at once, and returns the steps that copy the other disks.
func (k Base) Prepare(ctx context.Context, w activation.Owner, p Plan, outputs []dest.Dest) ([]job.Step, error) {
	var disks []step.Disk
	var bandwidth int64
	for i, d := range p.Disks {
		steps, err := k.prepareDisk(ctx, w, p, d, outputs[i])
		if err != nil {
			return nil, err
		}
		disks = append(disks, step.Disk{Name: d.Volume, Steps: steps})
		bandwidth = max(bandwidth, d.Bandwidth)
	}
	return step.SideBySide(bandwidth, disks...), nil
}

func (k Base) prepareDisk(ctx context.Context, w activation.Owner, p Plan, d Disk, out dest.Dest) ([]job.Step, error) {
	if d.Seed != nil {
		return nil, k.writeSeed(ctx, p, d, out)
	}
	steps, err := k.Ingest().Prepare(ctx, w, d.Plan, out)
	if err != nil || !d.isPacked() {
		return steps, err
	}

	v, err := k.Engine.Lookup(ctx, d.Volume)
	if err != nil {
		return nil, err
	}
	unpack := step.Unpack{
		Image: d.Packed, Temporary: jobrun.File(k.Dirs.State, w.Key, "unpacked"),
		Device: managedlv.Device(d.Volume), Size: d.Size, Bandwidth: d.Bandwidth,
	}
	return job.Steps("decompressing", step.SameStep(v), unpack.Step(), step.UnchangedStep(d.Packed.File)), nil
}

// Ingest returns the planner for the content of new volumes.
func (k Base) Ingest() imageimport.Planner { return imageimport.Planner(k) }

// Result implements newvolumes.Producer.
func (Base) Result(_ context.Context, c command.Command, p Plan) any {
	r := api.NewGuestResult{
		Guest: p.Name, UUID: p.UUID, Host: c.Executor, Registered: p.Register,
		Replaced: p.Import.Replaced, Dropped: p.Import.Dropped,
	}
	for _, d := range p.Disks {
		r.Disks = append(r.Disks, api.NewGuestDisk{Target: d.Target, Volume: d.Volume, Format: d.ToFormat, Size: d.Size, From: d.Source})
	}
	return r
}

// Explain implements newvolumes.Producer. It adds the new guest to a description, and gives the warnings of ExplainStart.
func (k Base) Explain(ctx context.Context, d *command.Description, p Plan) error {
	if err := guestdiff.NewGuest(d, p.Name, []byte(p.Definition)); err != nil {
		return err
	}
	guest := command.GuestObject(p.Name, "")
	for _, disk := range p.Disks {
		change := d.Change(guest, "disk "+disk.Target, "", disk.Volume+", "+disk.method())
		change.Detail = api.FormatSize(disk.Size)
		disk.Seed.Explain(d, guest)
	}
	for _, medium := range []command.Target{p.OtherMedium, p.Medium} {
		d.Change(guest, "CD medium", "", medium.Name)
	}
	p.followUp().Explain(d)
	return k.ExplainStart(ctx, p.followUp(), p.UUID, p.VG, []byte(p.Definition))
}
