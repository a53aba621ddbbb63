package cli

import (
	"cmp"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

// verbatimList collects the values of a repeated option. Unlike cli.StringSlice, it does not split them at commas.
type verbatimList []string

func (l *verbatimList) String() string { return strings.Join(*l, " ") }

func (l *verbatimList) Set(value string) error {
	*l = append(*l, value)
	return nil
}

func (p *program) guestImportCommand() *cli.Command {
	var networks, storages verbatimList
	return spec{
		name:    "guest import",
		args:    "FILE",
		summary: "Import a guest from VMware, Proxmox, VirtualBox, oVirt or libvirt",
		text: "FILE is an OVA, an OVF, a VMware `.vmx` file, a Proxmox `.conf` file or libvirt definition with its disks beside it, or a directory " +
			"that contains one of these. It is read on the selected host, and is not changed. The guest must be shut off and " +
			"have no snapshots.\n\n" +
			"Copies each disk to a thin volume, without unpacking an OVA, verifies the copies and the manifest, and registers " +
			"the guest. It keeps its CPUs, memory, firmware, disk order, VLANs and MAC addresses, and gets controllers and network " +
			"cards for which it already has drivers. The result and --plan name what was replaced or dropped. If the command " +
			"fails, nothing remains, except that a guest which cannot start is kept.\n\n" +
			"With --start-now, the guest runs at once from raw, qcow2 or flat VMDK files, which are copied in the background. They must " +
			"remain available and unchanged until `guest show` says that they are no longer needed.\n\n" + filePolicy,
		example: "virtlvm guest import /srv/exports/mail.ova --network 'VM Network=br0' --start",
		flags: newGuestFlags(
			valueFlag("name", "`NAME` of the new guest", "that in the source"),
			valueFlag("vg", "Create the volumes in the volume group `VG`", "the only one", "to-vg"),
			&cli.GenericFlag{
				Name: "network", Value: &networks, DefaultText: "the network of the same name, or the only one",
				Usage: "Map the networks as `OLD=NEW`, where NEW is a libvirt network, a bridge or none, with the options of guest set; without OLD=, map all others; can be repeated",
			},
			&cli.GenericFlag{Name: "storage", Value: &storages, Usage: "Read a Proxmox storage from a directory, given as `NAME=DIR`; requires root; can be repeated"},
			tagFlag("Give the guest `TAG`"),
			boolFlag("keep-uuid", "Keep the BIOS UUID and serial number, to which licences can be bound"),
			boolFlag("start-now", "Start the guest at once, and copy its disks while it runs; requires root"),
			boolFlag("convert", "Install virtio drivers with virt-v2v, and use virtio devices; requires root"),
		),
		run: func(c *cli.Context, args []string) error {
			source, err := absoluteFile(c, cmp.Or(strings.TrimRight(args[0], "/"), args[0]))
			if err != nil {
				return err
			}
			return p.submit(c, api.KindGuestImport, api.GuestImportArgs{
				Source: source, Name: c.String("name"), VG: c.String("vg"), Networks: networks, Tags: listOption(c, "tag"),
				StartNow: c.Bool("start-now"),
				Convert:  c.Bool("convert"), HA: c.Bool("ha"), Start: c.Bool("start"), Bandwidth: c.Int64("bandwidth"),
				CPU: c.String("cpu"), Machine: c.String("machine"), OS: strings.ToLower(c.String("os")), KeepUUID: c.Bool("keep-uuid"), Storages: storages,
			})
		},
	}.command()
}
