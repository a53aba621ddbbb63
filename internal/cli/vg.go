package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

const (
	deviceText = "DEVICE is a path on this host, or a WWID. "
	newLUNText = deviceText + "Every live host scans for the LUN, and must see it at the same size. A device with a signature, a partition " +
		"or a user is refused, and so is a single path of a multipath device. Hosts that are down catch up when they return."
)

func (p *program) vgCommand() *cli.Command {
	return noun("vg", "Add, grow and replace shared storage", p.vgListCommand(), p.vgShowCommand(), p.vgSpaceCommand(),
		p.vgChangeCommand(api.KindVGCreate, spec{
			name:    "vg create",
			args:    "VG DEVICE",
			summary: "Create a shared volume group on all hosts",
			text:    newLUNText + " For the first volume group of a cluster, use `virtlvm setup`.",
			example: "virtlvm vg create vg_two /dev/mapper/mpathb",
		}),
		p.vgChangeCommand(api.KindVGExtend, spec{
			name:    "vg extend",
			args:    "VG DEVICE",
			summary: "Add a LUN to a volume group",
			text:    newLUNText,
			example: "virtlvm vg extend vg_san /dev/mapper/mpathb",
		}),
		p.vgChangeCommand(api.KindVGGrow, spec{
			name:    "vg grow",
			args:    "VG",
			summary: "Use the space of LUNs that were enlarged on the array",
			text:    "Every live host rescans its paths and resizes its multipath maps. The volume group grows only if all see the same sizes.",
			example: "virtlvm vg grow vg_san",
		}),
		p.vgChangeCommand(api.KindVGReduce, spec{
			name:    "vg reduce",
			args:    "VG DEVICE",
			summary: "Empty a LUN and remove it from a volume group",
			text: deviceText + "Its volumes move to the other LUNs while their guests run, and keep their names. " +
				"The LUN that holds the leases cannot be removed; use `virtlvm vg evacuate`. Repeat an interrupted command on any host.",
			example: "virtlvm vg reduce vg_san /dev/mapper/mpathb --plan",
		}),
		p.vgEvacuateCommand(),
		p.vgRecoverCommand(),
		p.vgRemoveCommand(), alias("delete", p.vgRemoveCommand()),
	)
}

func (p *program) vgRemoveCommand() *cli.Command {
	question := func(_ *cli.Context, args []string) string {
		return "Remove volume group " + args[0] + " from all hosts?"
	}
	return p.destructive(question, p.vgChange(api.KindVGRemove, spec{
		name:    "vg remove",
		args:    "VG",
		summary: "Remove an empty volume group from all hosts",
		text:    "Moves LVM's global lock to another volume group if necessary. The LUNs lose their labels, but keep their data.",
		example: "virtlvm vg remove vg_san",
	}))
}

func (p *program) vgChangeCommand(kind string, s spec) *cli.Command {
	return p.vgChange(kind, s).command()
}

// vgChange completes the declaration of a command that takes a VG, and perhaps a device.
func (p *program) vgChange(kind string, s spec) spec {
	s.text, s.flags = s.text+" Only root can run this command.", backgroundFlags()
	s.run = func(c *cli.Context, args []string) error {
		if len(args) == 1 {
			return p.submit(c, kind, api.VGArgs{VG: args[0]})
		}
		return p.submit(c, kind, api.VGDeviceArgs{VG: args[0], Device: args[1]})
	}
	return s
}

func (p *program) vgEvacuateCommand() *cli.Command {
	return spec{
		name:    "vg evacuate",
		args:    "VG",
		summary: "Move everything in a volume group to another one",
		text: "Moves disks, snapshots, templates, backing images, unattached volumes, records and backup policies while the guests run, " +
			"one guest at a time. Each original is deleted once its copy has taken over. VG takes no new volumes from then on.\n\n" +
			"What cannot move is named at the end, and by --plan. Repeat the command on any host to continue. Only root can run it.",
		example: "virtlvm vg evacuate vg_san --to-vg vg_two --plan",
		needs:   "{--to-vg VG | --reopen}",
		flags: backgroundFlags(
			valueFlag("to-vg", "Destination `VG`", ""),
			boolFlag("reopen", "Move nothing, and let the volume group take new volumes again"),
			bandwidthFlag("each copy"),
		),
		run: func(c *cli.Context, args []string) error {
			if c.Bool("reopen") == (c.String("to-vg") != "") {
				return misuse(c, "specify either --to-vg or --reopen")
			}
			return p.submit(c, api.KindVGEvacuate, api.VGEvacuateArgs{VG: args[0], ToVG: c.String("to-vg"), Bandwidth: c.Int64("bandwidth"), Reopen: c.Bool("reopen")})
		},
	}.command()
}
