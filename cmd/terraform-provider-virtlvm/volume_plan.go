package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// plannedVolume is what a virtlvm_volume is going to be, for the plans of the guests that refer to it.
type plannedVolume struct {
	disk     string // its ID; empty if it is still to be created
	size     int64  // 0 if unknown
	template types.Bool
	source   string
}

func (c *cluster) plannedVolume(name string) (plannedVolume, bool) {
	stored, _ := c.planned.Load(name)
	v, found := stored.(plannedVolume)
	return v, found
}

// announce completes the ID, and tells the guests about the volume.
func (m *volume) announce(c *cluster, size int64) {
	m.ID = types.StringUnknown()
	if known(m.VG) && known(m.Name) {
		m.ID = types.StringValue(m.VG.ValueString() + "/" + m.Name.ValueString())
		c.planned.Store(m.ID.ValueString(), plannedVolume{
			disk: cmp.Or(m.DiskID.ValueString(), m.UUID.ValueString()), size: size, template: m.Template, source: m.Source.ValueString(),
		})
	}
}

func (m volume) creationArgs() creationArgs {
	return creationArgs{"name": m.Name, "source": m.Source, "format": m.Format, "thin": flagText(m.Thin)}
}

func (volumes) remember(h *history, prior, config volume) {
	h.noteRemoved(prior.creationArgs(), config.creationArgs())
}

func (volumes) replacements(ctx context.Context, c *cluster, ch change[volume]) ([]string, error) {
	wanted := ch.next.creationArgs()
	names := changedArgs(ch)
	if replacesImage(ch, names) {
		return nil, nil
	}
	assumed := without(ch.history.assumed(ch.prior.creationArgs(), wanted, "format", "thin"), names)
	if len(names)+len(assumed) == 0 {
		return nil, nil
	}
	all, err := ch.prior.find(ctx, c)
	if err != nil {
		return names, unlessGone(err)
	}
	// The overlays of snapshots are always thin.
	base := all.where(func(v api.Volume) bool {
		return !all.has(func(below api.Volume) bool { return below.Name == v.Backing })
	}).newest()
	actual := map[string]string{
		"name": lvName(cmp.Or(base.TemplateName, base.Name)), "format": cmp.Or(base.Format, "raw"), "thin": fmt.Sprint(base.Thin),
	}
	for _, name := range assumed { // a move or restore may have changed it since the configuration was written
		if wanted[name].ValueString() != actual[name] {
			warn(ctx, "the imported volume %s keeps %s = %s unless it is replaced", base.Name, name, actual[name])
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return wanted[name].Equal(types.StringValue(actual[name])) }), nil
}

func (k volumes) planCreate(ctx context.Context, c *cluster, ch change[volume]) error {
	m := ch.next
	m.announce(c, bytesOf(m.Size))
	if m.Source.IsNull() && ch.config.Size.IsNull() {
		return errors.New("specify its size or its source")
	}
	if !known(m.ID) {
		return nil
	}
	name, err := k.trialName(ctx, c, ch)
	if err != nil || !known(m.Source) && !known(m.Size) || m.Source.IsUnknown() {
		return err
	}
	kind, args := m.creation(name)
	plan, err := c.preview(ctx, kind, args)
	if inUse(err) && ch.prior == nil { // another part of the plan may resolve that
		return nil
	}
	if err != nil || len(plan.Volumes) == 0 {
		return err
	}
	content := plan.Volumes[0].Bytes
	m.announce(c, max(content, bytesOf(m.Size)))
	return checkHolds(m.Source.ValueString(), content, m.Size)
}

// trialName returns the name with which the daemon can check a creation. A replacement frees the real one only later.
func (volumes) trialName(ctx context.Context, c *cluster, ch change[volume]) (string, error) {
	if ch.prior != nil { // its deletion needs one current volume
		if _, _, err := ch.prior.observe(ctx, c); unlessGone(err) != nil {
			return "", err
		}
	}
	name := ch.next.ID.ValueString()
	holder, err := c.holder(ctx, name)
	if err != nil || holder.Name == "" {
		return name, err
	}
	own := ch.prior != nil && holder.Disk.ID == cmp.Or(ch.prior.DiskID, ch.prior.UUID).ValueString()
	if !own {
		err = c.planTaken(ctx, "volume "+name, ch.prior != nil)
	}
	return vgName(name) + "/plan-" + rand.Text(), err
}

func (volumes) planUpdate(ctx context.Context, c *cluster, ch change[volume]) error {
	if replacesImage(ch, changedArgs(ch)) {
		return planNewImage(ctx, c, ch)
	}
	m, prior := ch.next, ch.prior
	m.DiskID = prior.DiskID
	m.Size = plannedSize(ch.config.Size, prior.Size, extentSize)
	moves := !m.VG.Equal(prior.VG)
	if !moves {
		m.UUID = prior.UUID
	}
	m.announce(c, bytesOf(m.Size))
	if err := checkGrowth("volume "+prior.ID.ValueString(), prior.Size, m.Size); err != nil {
		return err
	}
	if err := planIndependence(ctx, c, ch); err != nil {
		return err
	}
	grows := bytesOf(m.Size) > bytesOf(prior.Size)
	if !moves && !grows && m.Template.Equal(prior.Template) {
		return nil
	}
	_, v, err := prior.observe(ctx, c)
	if err != nil {
		return err
	}
	if moves && known(m.ID) {
		if err := checkDestination(ctx, c, v, m.ID.ValueString()); err != nil {
			return err
		}
	}
	switch {
	case v.Template && grows && len(v.Children) > 0:
		return fmt.Errorf("%s cannot grow, because it is the backing image of %s; create another template", v.Name, v.Children[0])
	case !v.Template && grows:
		return c.probe(ctx, api.KindVolumeResize, api.ResizeArgs{Volume: v.Name, Size: bytesOf(m.Size)})
	}
	return nil
}

// planIndependence asks for an update of a volume that would be deleted with a guest, because an import changes no owner.
func planIndependence(ctx context.Context, c *cluster, ch change[volume]) error {
	all, err := ch.prior.find(ctx, c)
	if err != nil {
		return unlessGone(err)
	}
	v := all.newest()
	if v.Template || v.Disk.Owner == model.DiskIndependent || v.Disk.Owner == model.DiskUnknown {
		return nil
	}
	if err := c.claimFate(v, diskKept); err != nil {
		return err
	}
	if !v.Disk.Assigned && ch.history.Version == 0 || !isCurrent(v) { // the state of release 0.3.0 needs no update
		return nil
	}
	if v, err = c.describe(ctx, all); err != nil || v.Disk.Owner == "" {
		return err
	}
	warn(ctx, "%s belongs to a guest; the update makes it independent, so that it outlives that guest", v.Name)
	ch.next.UUID = types.StringUnknown()
	return nil
}

// fate is what a plan does with a disk.
type fate int

const (
	diskKept fate = iota
	diskDeleted
)

// claimFate refuses a plan in which a guest deletes the disk of a virtlvm_volume, whichever of the two is planned first.
func (c *cluster) claimFate(v api.Volume, wanted fate) error {
	if first, _ := c.claims.LoadOrStore("fate "+v.Disk.ID, wanted); first != wanted {
		return fmt.Errorf("%s is a virtlvm_volume, and would be deleted as a guest's disk; run %s first",
			v.Name, api.Advise("virtlvm volume assign %s --independent", v.Name))
	}
	return nil
}

// checkDestination refuses a move to a missing VG, or to the name of another disk.
func checkDestination(ctx context.Context, c *cluster, v api.Volume, name string) error {
	if _, err := askAbout(ctx, c, vgName(name), host.Volumes); err != nil {
		return err
	}
	holder, err := c.holder(ctx, name)
	if err == nil && holder.Name != "" && holder.Disk.ID != v.Disk.ID {
		return fmt.Errorf("cannot move %s, because %s is another disk; delete that, or choose another volume group", v.Name, name)
	}
	return err
}

// planDelete can only warn, because OpenTofu does not say whether the plan also destroys the guest.
func (volumes) planDelete(ctx context.Context, c *cluster, prior volume) error {
	all, err := prior.find(ctx, c)
	if err != nil {
		return unlessGone(err)
	}
	v, err := askAbout(ctx, c, all.newest().Name, host.Volume)
	if len(v.UsedBy) > 0 {
		warn(ctx, "%s %s; unless this plan destroys that guest, apply the volume's removal from it first", v.Name, v.UsedBy[0])
	}
	return err
}
