package cli

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

// diskFlags adds the options that attach and detach share.
func diskFlags(flags ...cli.Flag) []cli.Flag {
	return backgroundFlags(append(flags,
		boolFlag("persistent", "Change the definition, and also the guest if it is running (the default, unless it is transient)"),
		boolFlag("live", "Change the running guest; without --config, only until it stops"),
		boolFlag("config", "Change the definition; without --live, a running guest stays as it is"),
	)...)
}

func (p *program) guestAttachCommand() *cli.Command {
	return spec{
		name:    "guest attach",
		args:    "GUEST [VOLUME]",
		summary: "Add a new disk to a guest, attach a volume, or insert a CD",
		// A file must not be resolved as a volume.
		verbatim: true,
		text: "With --size, creates a thin volume such as `GUEST-vdc`, and adds it to the guest for good. It is deleted with the guest. " +
			"If the guest has an encrypted disk, the new one is encrypted with the same secret.\n\n" +
			"With a VOLUME, locks and activates the volume on the guest's host, then attaches it through libvirt. If a step fails, all " +
			"changes are reverted. Use this command instead of `virsh attach-disk`, which does not activate volumes.\n\n" +
			"Unless --host is specified, the command runs on the host where the guest is running or defined. IDE and SATA cannot " +
			"hot-plug a disk, so a running guest needs --config.\n\n" +
			"With --cdrom, the volume goes into the first empty CD drive; a guest without any drive gets one. If --target is a CD drive, " +
			"the volume replaces its medium. In place of a VOLUME, you can specify an ISO file on the selected host. It is copied to a " +
			"volume that is deleted with the guest. " + filePolicy,
		example: "virtlvm guest attach vm1 --size 100G",
		flags: diskFlags(
			valueFlag("size", "Create a new disk of `SIZE`, such as 100G", ""),
			valueFlag("vg", "With --size or a file, create the volume in the volume group `VG`", "that of the guest's first disk", "to-vg"),
			valueFlag("target", "`NAME` of the disk in the guest, such as vdb", "the first unused name"),
			valueFlag("bus", "`BUS` of the disk: virtio, scsi, sata, ide or usb", "that of the guest's other disks"),
			boolFlag("cdrom", "Insert the volume or file into the first empty CD drive, or into --target"),
			formatFlag("format", "the volume", declaredFormat),
			valueFlag("secret", "`UUID` of the libvirt secret of an encrypted volume or new disk", "as in a tag or guest definition"),
			boolFlag("unencrypted", "With --size, do not encrypt the disk although the guest has an encrypted one"),
			boolFlag("read-only", "Attach the volume read-only, with a shared lock"),
			boolFlag("allow-in-use", "Attach a disk of another guest; only one of the two can then run at a time"),
		),
		run: func(c *cli.Context, args []string) error {
			guest, err := resolveGuest(c, args[0])
			if err != nil {
				return err
			}
			args[0] = guest
			if c.IsSet("size") {
				return p.addDisk(c, args)
			}
			if len(args) < 2 {
				return misuse(c, volumeOrSize)
			}
			file, err := mediumFile(c, args[1])
			if err != nil {
				return err
			}
			if file != "" {
				return p.insertFile(c, guest, file)
			}
			return p.attachVolume(c, guest, args[1])
		},
	}.command()
}

const volumeOrSize = "specify either a VOLUME, or --size for a new disk"

func (p *program) attachVolume(c *cli.Context, guest, name string) error {
	volume, err := resolveVolume(c, name)
	if err != nil {
		return err
	}
	if c.IsSet("vg") || c.IsSet("unencrypted") {
		return misuse(c, volumeOrSize)
	}
	return p.submit(c, api.KindGuestAttach, api.AttachArgs{
		Guest: guest, Volume: volume, Target: strings.TrimPrefix(c.String("target"), "/dev/"),
		Live: c.Bool("live"), Config: c.Bool("config"), Persistent: c.Bool("persistent"),
		Format: c.String("format"), ReadOnly: c.Bool("read-only"), CDROM: c.Bool("cdrom"), Secret: c.String("secret"),
		Bus: strings.ToLower(c.String("bus")), AllowInUse: c.Bool("allow-in-use"),
	})
}

func (p *program) addDisk(c *cli.Context, args []string) error {
	if len(args) > 1 || slices.ContainsFunc([]string{"live", "cdrom", "format", "read-only", "allow-in-use"}, c.IsSet) {
		return misuse(c, "--size creates a new disk, so it takes no VOLUME, --live, --cdrom, --format, --read-only or --allow-in-use")
	}
	size, err := sizeOption(c)
	if err != nil {
		return err
	}
	if size.Sign != 0 || (size.Unitless && size.Bytes < 1<<20) {
		return usageError("invalid size %q; specify one without a sign and with a unit, such as 100G", c.String("size"))
	}
	return p.submit(c, api.KindGuestAddDisk, api.AddDiskArgs{
		Guest: args[0], Size: size.Bytes, VG: c.String("vg"), Target: strings.TrimPrefix(c.String("target"), "/dev/"),
		Bus: strings.ToLower(c.String("bus")), Config: c.Bool("config") && !c.Bool("persistent"),
		Encrypting: api.Encrypting{Secret: c.String("secret"), Unencrypted: c.Bool("unencrypted")},
	})
}

func (p *program) guestDetachCommand() *cli.Command {
	return spec{
		name:    "guest detach",
		args:    "GUEST DISK",
		summary: "Detach a disk from a guest, or eject a CD medium",
		text: "DISK is a target such as vdb, or a volume. If a running guest does not release the disk within one minute, " +
			"the command fails without further changes. The lock is released once the disk is detached. For a CD drive, " +
			"the medium is ejected and the drive remains.",
		example: "virtlvm guest detach vm1 vdb",
		flags:   diskFlags(),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindGuestDetach, api.DetachArgs{Guest: args[0], Disk: args[1], Live: c.Bool("live"), Config: c.Bool("config"), Persistent: c.Bool("persistent")})
		},
	}.command()
}
