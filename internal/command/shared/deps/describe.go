package deps

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

// DescribeDefinition adds how one definition of a guest differs from another: its hardware, interfaces, tags, and the disks
// that come and go. The caller describes what happens to the content of the disks that both have.
func DescribeDefinition(d *command.Description, guest command.Object, before, after []byte) error {
	from, err := derive.Settings(before)
	if err != nil {
		return err
	}
	to, err := derive.Settings(after)
	if err != nil {
		return err
	}
	DescribeSettings(d, guest, from, to)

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

// DescribeSettings adds how the settings in two definitions differ.
func DescribeSettings(d *command.Description, guest command.Object, from, to api.GuestSettings) {
	describeHardware(d, guest, from, to)
	d.Change(guest, "boot order", strings.Join(from.Boot, ", "), strings.Join(to.Boot, ", "))
	d.Change(guest, "CD drives", strings.Join(from.CDDrives, ", "), strings.Join(to.CDDrives, ", "))
	d.Change(guest, "panic device", present(from.PanicDevice), present(to.PanicDevice))
	d.Change(guest, "description", from.Description, to.Description)

	for _, was := range from.Interfaces {
		d.Change(guest, "interface "+was.MAC, was.String(), interfaceWith(to.Interfaces, was.MAC))
	}
	for _, added := range to.Interfaces {
		if interfaceWith(from.Interfaces, added.MAC) == "" {
			d.Change(guest, "interface "+added.MAC, "", added.String())
		}
	}
}

// DescribeNewGuest adds the hardware, networks and tags of a guest that does not exist yet. Its UUID and MAC addresses are
// left out, because each plan generates others.
func DescribeNewGuest(d *command.Description, name string, definition []byte) error {
	settings, err := derive.Settings(definition)
	if err != nil {
		return err
	}
	guest := command.GuestObject(name, "")
	describeHardware(d, guest, api.GuestSettings{}, settings)

	var networks []string
	for _, i := range settings.Interfaces {
		networks = append(networks, i.String())
	}
	d.Change(guest, "networks", "", cmp.Or(strings.Join(networks, "; "), "none"))
	return nil
}

func describeHardware(d *command.Description, guest command.Object, from, to api.GuestSettings) {
	d.Change(guest, "CPUs", unlessZero(from.CPUs, strconv.Itoa), unlessZero(to.CPUs, strconv.Itoa))
	d.Change(guest, "memory", unlessZero(from.Memory, api.FormatSize), unlessZero(to.Memory, api.FormatSize))
	if from.MaxCPUs != 0 || to.MaxCPUs != 0 {
		d.Change(guest, "maximum CPUs", unlessZero(from.Limits().CPUs, strconv.Itoa), strconv.Itoa(to.Limits().CPUs))
	}
	if from.MaxMemory != 0 || to.MaxMemory != 0 {
		d.Change(guest, "maximum memory", unlessZero(from.Limits().Memory, api.FormatSize), api.FormatSize(to.Limits().Memory))
	}
	describeLimits(d, guest, from, to)
	d.Change(guest, "CPU model", from.CPU, to.CPU)
	d.Change(guest, "machine type", from.Machine, to.Machine)
	d.Change(guest, "UEFI", present(from.UEFI), present(to.UEFI))
	d.Change(guest, "TPM", present(from.TPM), present(to.TPM))
	d.Change(guest, "tags", strings.Join(from.Tags, ", "), strings.Join(to.Tags, ", "))
}

func unlessZero[T int | int64](n T, format func(T) string) string {
	if n == 0 {
		return ""
	}
	return format(n)
}

func present(is bool) string {
	if is {
		return "yes"
	}
	return ""
}

func interfaceWith(all []api.GuestInterface, mac string) string {
	i := slices.IndexFunc(all, func(i api.GuestInterface) bool { return i.MAC == mac })
	if i < 0 {
		return ""
	}
	return all[i].String()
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
