package cli

import (
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

// diskFlags adds the options that attach and detach share.
func diskFlags(flags ...cli.Flag) []cli.Flag {
	return backgroundFlags(append(flags,
		boolFlag("persistent", "Change the definition, and also the guest if it is running"),
		boolFlag("live", "Change the running guest, until it stops (the default if it is running)"),
		boolFlag("config", "Change the persistent definition (the default if the guest is shut off)"),
	)...)
}

func (p *program) guestAttachCommand() *cli.Command {
	return spec{
		name:    "guest attach",
		args:    "GUEST VOLUME",
		summary: "Attach a volume to a guest as a disk or CD medium",
		text: "Locks and activates the volume on the guest's host, then attaches it through libvirt. If a step fails, all " +
			"changes are reverted. Use this command instead of `virsh attach-disk`, which does not activate volumes.\n\n" +
			"Unless --host is specified, the command runs on the host where the guest is running or defined. If --target " +
			"is a CD drive, the volume replaces its medium and is read-only. IDE and SATA cannot hot-plug, so a running guest needs --config.",
		example: "virtlvm guest attach vm1 vg_san/data --persistent",
		flags: diskFlags(
			valueFlag("target", "`NAME` of the disk in the guest, such as vdb", "the first unused name"),
			valueFlag("bus", "`BUS` of the disk: virtio, scsi, sata, ide or usb", "that of the guest's other disks"),
			boolFlag("cdrom", "Insert the volume into the first empty CD drive, or into --target"),
			formatFlag("format", "the volume", declaredFormat),
			valueFlag("secret", "`UUID` of the libvirt secret of a LUKS-encrypted volume", "as declared by a tag or guest definition"),
			boolFlag("read-only", "Attach the volume read-only, with a shared lock"),
		),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindGuestAttach, api.AttachArgs{
				Guest: args[0], Volume: args[1], Target: strings.TrimPrefix(c.String("target"), "/dev/"), Live: c.Bool("live"), Config: c.Bool("config"), Persistent: c.Bool("persistent"),
				Format: c.String("format"), ReadOnly: c.Bool("read-only"), CDROM: c.Bool("cdrom"), Secret: c.String("secret"),
				Bus: strings.ToLower(c.String("bus")),
			})
		},
	}.command()
}

func (p *program) guestDetachCommand() *cli.Command {
	return spec{
		name:    "guest detach",
		args:    "GUEST DISK",
		summary: "Detach a disk from a guest, or eject a CD medium",
		text: "DISK is a target such as vdb, or a volume. If a running guest does not release the disk within one minute, " +
			"the command fails without further changes. The lock is released once the disk is detached. For a CD drive, " +
			"the medium is ejected and the drive remains.",
		example: "virtlvm guest detach vm1 vdb --persistent",
		flags:   diskFlags(),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindGuestDetach, api.DetachArgs{Guest: args[0], Disk: args[1], Live: c.Bool("live"), Config: c.Bool("config"), Persistent: c.Bool("persistent")})
		},
	}.command()
}
