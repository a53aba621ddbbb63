// Package guestdiff describes in a plan how the definition of a guest changes.
package guestdiff

import (
	"cmp"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// Definition adds how one definition of a guest differs from another: its hardware, interfaces, tags, and the disks
// that come and go. The caller describes what happens to the content of the disks that both have.
func Definition(d *command.Description, guest command.Object, before, after []byte) error {
	from, err := domainedit.Settings(before)
	if err != nil {
		return err
	}
	to, err := domainedit.Settings(after)
	if err != nil {
		return err
	}
	Settings(d, guest, from, to)

	fromDisks, err := declaredDisks(before)
	if err != nil {
		return err
	}
	toDisks, err := declaredDisks(after)
	if err != nil {
		return err
	}
	for _, disk := range fromDisks {
		if !hasTarget(toDisks, disk.Target) {
			d.Change(guest, "disk "+disk.Target, nameOfSource(disk.Source), "")
		}
	}
	for _, disk := range toDisks {
		if !hasTarget(fromDisks, disk.Target) {
			d.Change(guest, "disk "+disk.Target, "", "attached")
		}
	}
	return nil
}

// Replacement is Definition for a revert or restore, through which a guest keeps its present limits and tags.
func Replacement(d *command.Description, guest command.Object, present, earlier []byte) error {
	next, err := domainedit.WithLimitsOf(earlier, present)
	if err != nil {
		return err
	}
	now, err := domain.Parse(present)
	if err != nil {
		return err
	}
	next, err = domainedit.WithTags(next, now.Tags)
	if err != nil {
		return err
	}
	return Definition(d, guest, present, next)
}

// Settings adds how the settings in two definitions differ.
func Settings(d *command.Description, guest command.Object, from, to api.GuestSettings) {
	add(d, guest, domainedit.Changes(from, to))
}

// NewGuest adds the hardware, networks and tags of a guest that does not exist yet. Its UUID and MAC addresses are
// left out, because each plan generates others.
func NewGuest(d *command.Description, name string, definition []byte) error {
	settings, err := domainedit.Settings(definition)
	if err != nil {
		return err
	}
	guest := command.GuestObject(name, "")
	add(d, guest, domainedit.InitialSettings(settings))

	var networks []string
	for _, i := range settings.Interfaces {
		networks = append(networks, i.String())
	}
	d.Change(guest, "networks", "", cmp.Or(strings.Join(networks, "; "), "none"))
	return nil
}

func add(d *command.Description, guest command.Object, changes []domainedit.Change) {
	for _, change := range changes {
		d.Change(guest, change.Property, change.From, change.To)
	}
}

func declaredDisks(definition []byte) ([]domain.Disk, error) {
	dom, err := domain.Parse(definition)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(dom.Disks, func(disk domain.Disk) bool { return !disk.Drive() }), nil
}

func hasTarget(disks []domain.Disk, target string) bool {
	return slices.ContainsFunc(disks, func(disk domain.Disk) bool { return disk.Target == target })
}

func nameOfSource(source domain.Source) string {
	if source.Volume != "" {
		return source.Pool + "/" + source.Volume
	}
	return cmp.Or(strings.TrimPrefix(source.Path, "/dev/"), "attached")
}
