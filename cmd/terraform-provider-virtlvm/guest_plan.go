package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

func (guests) planDelete(prior guest) error {
	if prior.Protect.ValueBool() {
		return fmt.Errorf("guest %s is protected against deletion; apply protect = false first", prior.Name.ValueString())
	}
	return nil
}

func (k guests) plan(ctx context.Context, c *cluster, ch change[guest]) (replace []string, _ error) {
	if ch.prior != nil {
		replace = replacements(ch)
	}
	if err := checkDisks(ch.config.Disks); err != nil {
		return nil, err
	}
	var err error
	if ch.prior == nil || len(replace) > 0 {
		err = k.planNew(ctx, c, ch)
	} else {
		err = k.planUpdate(ctx, c, ch)
	}
	if err == nil && ch.complete {
		err = c.checkReferences(ctx, ch)
	}
	return replace, err
}

// replacements returns the changed arguments that virtlvm applies only to a new guest. A template stays the same in another VG.
func replacements(ch change[guest]) (names []string) {
	prior, next := ch.prior, ch.next
	volume := func(v types.String) types.String {
		if !known(v) {
			return v
		}
		return types.StringValue(lvName(v.ValueString()))
	}
	for name, v := range map[string][2]attr.Value{
		"image": {volume(prior.Image), volume(next.Image)}, "cdrom": {volume(prior.CDROM), volume(next.CDROM)},
		"linked": {prior.Linked, next.Linked}, "pxe": {prior.PXE, next.PXE}, "os": {prior.OS, next.OS}, "machine": {prior.Machine, next.Machine},
		"uefi": {prior.UEFI, next.UEFI}, "tpm": {prior.TPM, next.TPM}, "cloud_init": {prior.CloudInit, next.CloudInit},
	} {
		if creationChange(v[0], v[1], ch.imported) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// planNew has the daemon check the creation, so that a replacement does not fail after it has destroyed the guest.
func (guests) planNew(ctx context.Context, c *cluster, ch change[guest]) error {
	if !ch.complete {
		return nil
	}
	a := ch.config.createArgs()
	if _, err := c.findGuest(ctx, a.Name); err == nil { // it is being replaced, or an interrupted run has created it
		a.Name = "plan-" + rand.Text()
	}
	for _, source := range []*string{&a.Image, &a.CDROM} {
		name, exists, err := c.resolve(ctx, *source)
		if err != nil {
			return err
		}
		if *source = name; !exists || c.plans(name) && source == &a.Image { // it may not be a template yet
			*source, a.Linked, a.VG = "", false, cmp.Or(a.VG, vgName(name))
			if a.PXE = true; slices.Contains(a.Networks, "none") {
				return nil
			}
		}
	}
	return c.probe(ctx, api.KindGuestCreate, a)
}

// resolve returns the present name of a volume, or a path as it is. A volume that does not exist must be in the plan.
func (c *cluster) resolve(ctx context.Context, source string) (name string, exists bool, _ error) {
	if source == "" || filepath.IsAbs(source) {
		return source, true, nil
	}
	switch v, err := c.locate(ctx, source, ""); {
	case errors.Is(err, errGone) && c.plans(source):
		return source, false, nil
	case errors.Is(err, errGone):
		return "", false, fmt.Errorf("volume %s does not exist; correct the name, or refer to the id of its virtlvm_volume", source)
	default:
		return v.Name, true, err
	}
}

func (c *cluster) plans(volume string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.planned[volume]
}

// checkReferences verifies the names of hosts, volume groups and volumes that are new in the configuration.
func (c *cluster) checkReferences(ctx context.Context, ch change[guest]) (err error) {
	prior := cmp.Or(ch.prior, &guest{})
	checkVG := func(before, vg types.String) {
		if err == nil && known(vg) && !vg.Equal(before) {
			_, err = askAbout(ctx, c, vg.ValueString(), host.Volumes)
		}
	}
	checkVG(prior.VG, ch.config.VG)
	before, _ := disksOf(prior.Disks)
	disks, _ := disksOf(ch.config.Disks)
	for label, d := range disks {
		if checkVG(before[label].VG, d.VG); err == nil && known(d.Volume) && !d.sameAs(before[label]) {
			_, _, err = c.resolve(ctx, d.Volume.ValueString())
		}
	}
	if err != nil || !known(ch.next.HA) || ch.next.HA.Equal(prior.HA) {
		return err
	}
	hosts, err := ask(ctx, c, host.Hosts)
	for _, name := range *ch.next.haArgs("").Hosts {
		if err == nil && !slices.ContainsFunc(hosts, func(h api.Host) bool { return h.Name == name }) {
			return fmt.Errorf("the cluster has no host %s; see 'virtlvm host list'", name)
		}
	}
	return err
}

func (guests) planUpdate(ctx context.Context, c *cluster, ch change[guest]) (err error) {
	m, prior, config := ch.next, ch.prior, ch.config
	m.ID, m.DiskTarget, m.DiskLV = prior.ID, prior.DiskTarget, prior.DiskLV
	m.CPUs, m.Memory = kept(config.CPUs, prior.CPUs, m.CPUs), kept(config.Memory, prior.Memory, m.Memory)
	m.DiskSize, m.Interfaces = kept(config.DiskSize, prior.DiskSize, m.DiskSize), planInterfaces(config.Interfaces, prior.Interfaces)
	if m.Disks, err = planDisks(ctx, *prior, *m, config.Disks); err != nil {
		return err
	}
	if m.Addresses = prior.Addresses; !m.Interfaces.Equal(prior.Interfaces) || m.Running.ValueBool() && !prior.Running.ValueBool() {
		m.Addresses = types.ListUnknown(types.StringType)
	}
	name := prior.Name.ValueString()
	if err := checkGrowth("the system disk of guest "+name, prior.DiskSize, m.DiskSize); err != nil || !ch.complete {
		return err
	}
	if !m.Name.Equal(prior.Name) && prior.Running.ValueBool() && m.Running.ValueBool() && !m.AllowReboot.ValueBool() {
		return fmt.Errorf("guest %s must be stopped to be renamed; set allow_reboot = true, or running = false", name)
	}
	reboots := !m.CPUs.Equal(prior.CPUs) || bytesOf(m.Memory) != bytesOf(prior.Memory)
	if reboots && prior.Running.ValueBool() && m.Running.ValueBool() && m.AllowReboot.ValueBool() {
		api.Warn(ctx, api.WarnPending, "", "guest %s will be rebooted", name)
	}
	return c.probeSettings(ctx, *prior, *m)
}

// probeSettings has the daemon check the changes of an update.
func (c *cluster) probeSettings(ctx context.Context, prior, next guest) error {
	now := api.GuestSettings{
		CPUs: intOf(prior.CPUs), Memory: bytesOf(prior.Memory), Description: prior.Description.ValueString(),
		Tags: elements[string](prior.Tags),
	}
	for _, i := range elements[nic](prior.Interfaces) {
		now.Interfaces = append(now.Interfaces, i.api())
	}
	changes, _ := settingChanges(prior, next, now, prior.Name.ValueString())
	for _, a := range changes {
		if err := c.probe(ctx, api.KindGuestSet, a); err != nil {
			return err
		}
	}
	return nil
}
