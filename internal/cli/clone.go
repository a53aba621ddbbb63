package cli

import (
	"slices"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) volumeTemplateCommand() *cli.Command {
	return spec{
		name:    "volume template",
		args:    "VOLUME",
		summary: "Mark a volume as a template",
		text: "A template is the backing image for `volume create --backing` and `guest clone --linked`. It cannot be " +
			"resized, moved, overwritten or deleted. A guest that has it as a writable disk can be cloned, but cannot start.\n\n" +
			"--undo is refused while the template is in use, or an overlay on any host depends on it.",
		example: "virtlvm volume template vg_san/debian",
		flags: backgroundFlags(
			formatFlag("format", "the volume", "as declared by a tag or guest definition"),
			boolFlag("undo", "Turn the template into an ordinary volume"),
		),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindVolumeTemplate, api.TemplateArgs{Volume: args[0], Format: c.String("format"), Undo: c.Bool("undo")})
		},
	}.command()
}

func (p *program) guestCloneCommand() *cli.Command {
	return spec{
		name:    "guest clone",
		args:    "GUEST NAME...",
		summary: "Clone a guest that is shut off, or a snapshot",
		text: "Defines and registers the guest NAME, with a new UUID, new MAC addresses, an empty TPM and a copy of the UEFI " +
			"variables. It inherits no tags, automatic restart, placement rules or autostart.\n\n" +
			"Each writable disk is copied to a new volume, such as `NAME-vda`, and verified. Both guests " +
			"use the same read-only and shareable disks. A cloud-init seed gets a new instance ID and host name. If the command fails, the new volumes are removed.\n\n" +
			"With --linked, a disk that is a template gets a qcow2 overlay instead of a copy; see `virtlvm volume template`.\n\n" +
			"With --snapshot, the clone gets the definition, disks and UEFI variables of that snapshot, and GUEST can keep running. " +
			"Writable disks that are not in the snapshot are left out, except for the seed.\n\n" +
			"With --network, the clone has one interface for each. --ssh-key, --user-data, --network-config and --ip replace that part " +
			"of the seed, or add one. An address from the --ip of GUEST is not inherited.\n\n" + addressHelp,
		example: "virtlvm guest clone debian web1 web2 --linked --ip 192.0.2.10/24 --gateway 192.0.2.1 --start",
		flags: backgroundFlags(slices.Concat([]cli.Flag{
			valueFlag("snapshot", "Clone `SNAPSHOT` instead of the present state", ""),
			boolFlag("linked", "Use templates as backing images instead of copying them"),
			thinFlag(),
			valueFlag("to-vg", "Create the volumes in the volume group `VG`", "that of each disk", "vg"),
			bandwidthFlag("the copy"),
		}, setupFlags("those of GUEST"), followUpFlags())...),
		run: func(c *cli.Context, args []string) error {
			if c.IsSet("snapshot") && c.String("snapshot") == "" {
				return misuse(c, "the snapshot name is empty")
			}
			var setup api.GuestCreateArgs
			if err := readSetup(c, &setup); err != nil {
				return err
			}
			return p.makeGuests(c, api.KindGuestClone, args[1:], setup.Addressing, func(name string, addresses api.Addressing) any {
				return api.CloneArgs{
					Guest: args[0], Name: name, Snapshot: c.String("snapshot"), Linked: c.Bool("linked"), Thin: c.Bool("thin"),
					ToVG: c.String("to-vg"), Bandwidth: c.Int64("bandwidth"),
					Networks: setup.Networks, HA: setup.HA, Start: setup.Start, Tags: setup.Tags,
					SSHKeys: setup.SSHKeys, UserData: setup.UserData, NetworkConfig: setup.NetworkConfig, Addressing: addresses,
				}
			})
		},
	}.command()
}
