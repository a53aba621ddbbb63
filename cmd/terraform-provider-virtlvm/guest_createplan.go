package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// planCreate has the daemon check all that is known of a creation, so that a replacement does not fail after it has destroyed the guest.
func (guests) planCreate(ctx context.Context, c *cluster, ch change[guest]) error {
	old, err := c.displaced(ctx, ch)
	if err != nil {
		return err
	}
	if !ch.config.Disks.IsNull() {
		p := diskPlanner{cluster: c, volumes: c.lazyCatalog(ctx), prior: old, next: *ch.next, replaces: known(old.ID)}
		if _, err := p.plan(ctx, ch.config.Disks); err != nil {
			return err
		}
	}
	if err := c.checkReferences(ctx, guest{}, ch.config); err != nil {
		return err
	}
	a, checkable, err := c.trial(ctx, old, ch.config)
	if err != nil || !checkable {
		return err
	}
	if ch.prior == nil {
		return c.probe(ctx, api.KindGuestCreate, a)
	}
	if _, err := c.preview(ctx, api.KindGuestCreate, a); err != nil {
		return err
	}
	if ch.next.Running.ValueBool() && a.Memory > bytesOf(old.Memory) { // this finds a size that no host has
		return c.probe(ctx, api.KindGuestSet, api.GuestSetArgs{Guest: old.Name.ValueString(), Memory: a.Memory})
	}
	return nil
}

// displaced returns the guest that a new one replaces, or else the one that has its name and may be tainted, or else the zero value.
func (c *cluster) displaced(ctx context.Context, ch change[guest]) (guest, error) {
	old := *cmp.Or(ch.prior, &guest{})
	if !known(ch.next.Name) {
		return old, nil
	}
	other, err := c.namesake(ctx, ch.next.Name.ValueString())
	if err != nil || other.UUID == "" || other.UUID == old.ID.ValueString() {
		return old, err
	}
	object := "guest " + other.Name
	if err := c.planTaken(ctx, object, ch.prior != nil); err != nil {
		return old, err
	}
	settings, err := askAbout(ctx, c, other.Name, host.GuestSettings)
	if _, interrupted := c.notes.read(ctx, object); settings.Protected && !interrupted {
		return old, fmt.Errorf("%s already exists, and is protected against deletion; import or untaint it, or choose another name", object)
	}
	return guest{ID: types.StringValue(other.UUID), Name: ch.next.Name, Interfaces: readInterfaces(nil, settings.Interfaces)}, err
}

// trial returns a creation that the daemon can check now: without what the old guest still has, and with a stand-in for
// an image that does not exist yet.
func (c *cluster) trial(ctx context.Context, old, config guest) (a api.GuestCreateArgs, checkable bool, err error) {
	a = config.createArgs()
	a.HA = known(config.HA)
	if config.Name.IsUnknown() || config.Name.Equal(old.Name) {
		a.Name = "plan-" + rand.Text()
	}
	for _, i := range elements[nic](old.Interfaces) {
		for n := range a.Networks {
			a.Networks[n] = strings.Replace(a.Networks[n], ",mac="+i.MAC.ValueString(), "", 1)
		}
	}
	if planned, found := c.plannedVolume(a.Image); found {
		if err := planned.checkAsImage(a); err != nil {
			return a, false, err
		}
		a.VG = cmp.Or(a.VG, vgName(a.Image))
	}
	if a.Image, err = c.trialSource(ctx, a.Image, true); err != nil {
		return a, false, err
	}
	if a.CDROM, err = c.trialSource(ctx, a.CDROM, false); err != nil {
		return a, false, err
	}
	lacksImage := a.Image == "" && !config.Image.IsNull()
	lacksMedium := a.CDROM == "" && !config.CDROM.IsNull()
	if lacksImage || filepath.IsAbs(a.Image) && a.Image != config.Image.ValueString() {
		a.Linked = false
	}
	if a.Image+a.CDROM == "" && (lacksImage || lacksMedium || config.PXE.IsUnknown()) {
		a.PXE = true
	}
	requested := config.PXE.ValueBool() && fullyKnown(config.Interfaces)
	lacksNetwork := a.PXE && slices.Contains(a.Networks, "none") && !requested
	lacksVG := a.VG == "" && (config.VG.IsUnknown() || config.Image.IsUnknown())
	return a, !lacksNetwork && !lacksVG, nil
}

func (v plannedVolume) checkAsImage(a api.GuestCreateArgs) error {
	if v.template.Equal(types.BoolValue(false)) {
		return fmt.Errorf("its image %s is not a template; set template = true there", a.Image)
	}
	if a.Size != 0 && a.Size < v.size {
		return fmt.Errorf("its image %s has %s; specify at least that as disk_size", a.Image, api.FormatSize(v.size))
	}
	return nil
}

// trialSource is resolve, but returns its source or "" for a volume that the plan has yet to create, or to turn into a template.
func (c *cluster) trialSource(ctx context.Context, source string, needsTemplate bool) (string, error) {
	planned, found := c.plannedVolume(source)
	if !found {
		return c.resolve(ctx, source)
	}
	if planned.disk == "" {
		return planned.source, nil
	}
	all, err := c.catalog(ctx)
	v := all.disk(planned.disk).newest()
	if needsTemplate && !v.Template {
		return "", err
	}
	return v.Name, err
}

// resolve returns the present name of a volume, or a path as it is.
func (c *cluster) resolve(ctx context.Context, source string) (string, error) {
	if source == "" || filepath.IsAbs(source) {
		return source, nil
	}
	all, err := c.catalog(ctx)
	if err != nil {
		return "", err
	}
	volumes, err := all.referenced(source)
	if err != nil {
		return "", err
	}
	v, err := volumes.current()
	return v.Name, err
}
