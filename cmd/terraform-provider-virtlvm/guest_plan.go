package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// creationArgs treats a template as the same in another VG.
func (m guest) creationArgs() creationArgs {
	return creationArgs{
		"image":  canonical(m.Image, lvName(m.Image.ValueString())),
		"linked": flagText(m.Linked), "pxe": flagText(m.PXE), "uefi": flagText(m.UEFI), "tpm": flagText(m.TPM),
		"os": m.OS, "machine": m.Machine, "cloud_init": m.seedText(),
	}
}

func (guests) remember(h *history, prior, config guest) {
	h.noteRemoved(prior.creationArgs(), config.creationArgs())
	h.DisksListed = h.DisksListed || !config.Disks.IsNull()
	h.Pinned = nil
	for _, i := range elements[nic](config.Interfaces) {
		if known(i.MAC) {
			h.Pinned = append(h.Pinned, i.MAC.ValueString())
		}
	}
}

func (guests) replacements(ctx context.Context, c *cluster, ch change[guest]) ([]string, error) {
	m := ch.next
	names := ch.history.changed(ch.prior.creationArgs(), m.creationArgs(), map[string]string{
		"linked": "false", "pxe": "false", "uefi": "false", "tpm": "false", "os": "linux", "cloud_init": string(encode(guest{}.seed())),
	})
	if m.CloudInitUpdate.ValueString() == inPlace {
		names = without(names, []string{"cloud_init"})
	}
	if len(names) == 0 {
		return nil, nil
	}
	o, err := c.observe(ctx, ch.prior.ID.ValueString())
	if err != nil {
		return names, unlessGone(err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return m.agrees(name, o.settings) })
	if slices.Equal(names, []string{"cloud_init"}) {
		warn(ctx, "the change of cloud_init replaces guest %s; to keep it and its disks, set cloud_init_update = %q", o.Name, inPlace)
	}
	return names, nil
}

// agrees reports whether a guest already has the value of an attribute.
func (m guest) agrees(attribute string, now api.GuestSettings) bool {
	windows := m.OS.ValueString() == "windows"
	switch attribute {
	case "uefi":
		return known(m.UEFI) && now.UEFI == (m.UEFI.ValueBool() || windows)
	case "tpm":
		return known(m.TPM) && now.TPM == (m.TPM.ValueBool() || windows)
	case "machine":
		family, isAlias := map[string]string{"q35": "pc-q35-", "pc": "pc-i440fx-"}[m.Machine.ValueString()]
		return now.Machine == m.Machine.ValueString() || isAlias && strings.HasPrefix(now.Machine, family)
	}
	return false
}

// checkImported refuses hardware that an imported guest lacks, because an update would only write it into the state.
func (c *cluster) checkImported(ctx context.Context, ch change[guest]) error {
	names := ch.history.assumed(ch.prior.creationArgs(), ch.next.creationArgs(), "machine", "tpm", "uefi")
	if len(names) == 0 {
		return nil
	}
	o, err := c.observe(ctx, ch.prior.ID.ValueString())
	if err != nil {
		return err
	}
	if slices.ContainsFunc(names, func(name string) bool { return !ch.next.agrees(name, o.settings) }) {
		return fmt.Errorf("the imported guest %s has machine = %q, tpm = %t and uefi = %t; write that, or taint the guest to replace it",
			o.Name, o.settings.Machine, o.settings.TPM, o.settings.UEFI)
	}
	return nil
}

// warnOfImage is for an update to a template of the same name. That replaces nothing, since it may be a copy on new storage.
func warnOfImage(ctx context.Context, prior, next guest) {
	if known(prior.Image) && known(next.Image) && !next.Image.Equal(prior.Image) {
		warn(ctx, "image %s counts as the same as %s; if its content differs, rebuild the guest with -replace", next.Image, prior.Image)
	}
}

// checkVG verifies the name of a volume group that is new in the configuration.
func (c *cluster) checkVG(ctx context.Context, before, vg types.String) error {
	if !known(vg) || vg.Equal(before) {
		return nil
	}
	_, err := askAbout(ctx, c, vg.ValueString(), host.Volumes)
	return err
}

// checkReferences verifies the names of the hosts and the volume group that are new in the configuration.
func (c *cluster) checkReferences(ctx context.Context, prior, next guest) error {
	if err := c.checkVG(ctx, prior.VG, next.VG); err != nil {
		return err
	}
	var named []string
	if known(next.HA) && !next.HA.Equal(prior.HA) {
		named = elements[string](fields[restartPolicy](next.HA).Hosts)
	}
	if !next.Placement.Equal(prior.Placement) {
		named = append(named, next.rules().Hosts...)
	}
	if len(named) == 0 {
		return nil
	}
	hosts, err := ask(ctx, c, host.Hosts)
	if err != nil {
		return err
	}
	for _, name := range named {
		if !slices.ContainsFunc(hosts, func(h api.Host) bool { return h.Name == name }) {
			return fmt.Errorf("the cluster has no host %s; see 'virtlvm host list'", name)
		}
	}
	return nil
}

func (guests) planUpdate(ctx context.Context, c *cluster, ch change[guest]) (err error) {
	m, prior, config := ch.next, *ch.prior, ch.config
	if err := c.checkImported(ctx, ch); err != nil {
		return err
	}
	warnOfImage(ctx, prior, *m)
	m.ID = prior.ID
	m.DiskID = prior.DiskID
	m.DiskTarget = prior.DiskTarget
	m.DiskLV = prior.DiskLV
	m.CPUs = kept(config.CPUs, prior.CPUs, m.CPUs)
	m.Memory = plannedSize(config.Memory, prior.Memory, 0)
	m.DiskSize = plannedSize(config.DiskSize, prior.DiskSize, 0)
	if fullyKnown(config.Interfaces) { // otherwise their addresses stay unknown
		m.Interfaces = planInterfaces(config.Interfaces, prior.Interfaces, ch.history.Pinned)
	}
	m.Addresses = prior.Addresses
	if mayStart := mayBe(m.Running) && !prior.Running.ValueBool(); mayStart || !m.Interfaces.Equal(prior.Interfaces) {
		m.Addresses = types.ListUnknown(types.StringType)
	}
	m.Disks = prior.Disks
	if !config.Disks.IsNull() {
		p := diskPlanner{cluster: c, volumes: c.lazyCatalog(ctx), prior: prior, next: *m, history: ch.history}
		if m.Disks, err = p.plan(ctx, config.Disks); err != nil {
			return err
		}
	}
	for _, check := range []func(context.Context, guest, guest) error{
		c.checkSystemDisk, c.checkRename, c.checkReferences, c.planSeed, c.probeSettings, c.probeMedium,
	} {
		if err := check(ctx, prior, *m); err != nil {
			return err
		}
	}
	newSeed := c.planSeedRepair(ctx, prior, m) || reseeds(prior, *m)
	mayReboot := prior.Running.ValueBool() && mayBe(m.Running) && mayBe(m.AllowReboot)
	if mayReboot && (newSeed || !m.Name.Equal(prior.Name) || c.resizeNeedsReboot(ctx, prior, *m)) {
		warn(ctx, "guest %s will be rebooted", prior.Name.ValueString())
	}
	return nil
}

func mayBe(v types.Bool) bool { return v.IsUnknown() || v.ValueBool() }

func (c *cluster) checkSystemDisk(ctx context.Context, prior, next guest) error {
	system := disk{ID: prior.DiskID, Target: prior.DiskTarget, LV: prior.DiskLV, Size: prior.DiskSize}
	what := "the system disk of guest " + prior.Name.ValueString()
	if err := c.checkMove(ctx, prior, what, system, next.VG); err != nil {
		return err
	}
	return c.checkResize(ctx, prior, what, system, next.DiskSize)
}

func (c *cluster) checkRename(ctx context.Context, prior, next guest) error {
	if !known(next.Name) || next.Name.Equal(prior.Name) {
		return nil
	}
	a := api.GuestRenameArgs{Guest: prior.Name.ValueString(), Name: next.Name.ValueString()}
	if prior.Running.ValueBool() && next.Running.ValueBool() && !mayBe(next.AllowReboot) {
		return fmt.Errorf("guest %s must be stopped to be renamed; set allow_reboot = true, or running = false", a.Guest)
	}
	other, err := c.namesake(ctx, a.Name)
	if err != nil {
		return err
	}
	if other.UUID != "" {
		warn(ctx, "another guest is named %s; the rename of guest %s fails unless this plan frees that name first", a.Name, a.Guest)
	}
	return c.probe(ctx, api.KindGuestRename, a)
}

// probeSettings has the daemon check the changes of an update.
func (c *cluster) probeSettings(ctx context.Context, prior, next guest) error {
	now := prior.sizeSettings()
	now.Description = prior.Description.ValueString()
	now.Tags = elements[string](prior.Tags)
	now.DiskLimit = diskLimitOf(prior.DiskLimit)
	now.CPUWeight = intOf(prior.CPUWeight)
	for _, i := range elements[nic](prior.Interfaces) {
		now.Interfaces = append(now.Interfaces, i.api())
	}
	if slices.ContainsFunc(next.Interfaces.Elements(), lacksNetwork) {
		next.Interfaces = prior.Interfaces
	}
	changes, _ := settingChanges(prior, next, now, prior.Name.ValueString())
	for _, a := range changes {
		if err := c.probe(ctx, api.KindGuestSet, a); err != nil {
			return err
		}
	}
	return nil
}
