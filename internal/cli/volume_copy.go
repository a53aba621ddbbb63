package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) volumeCopyCommand() *cli.Command {
	return spec{
		name:    "volume copy",
		args:    "VOLUME",
		summary: "Copy a volume that is not in use",
		text: "Copies a volume and verifies the copy. No guest can start from either volume in the " +
			"meantime. The destination is created, and is removed again if the copy fails.\n\n" +
			"With --overwrite, the contents of an existing destination are replaced. It keeps its declared format unless " +
			"a format is specified.",
		example:     "virtlvm volume copy vg_san/vm1 --to-volume vg_two/vm1-copy",
		destination: "to-volume",
		flags: backgroundFlags(
			valueFlag("to-volume", "Destination `VOLUME`", "", "to"),
			valueFlag("from-format", "`FORMAT` of the source: raw or qcow2", declaredFormat, "format"),
			formatFlag("to-format", "the copy", "the source format"),
			boolFlag("overwrite", "Overwrite an existing destination"),
			yesFlag(),
			boolFlag("shared", "Lock the source in shared mode, as is done for a template"),
			bandwidthFlag("the copy"),
		),
		run: func(c *cli.Context, args []string) error {
			if to := c.String("to-volume"); c.Bool("overwrite") {
				p.question = question{"Overwrite volume " + to + "? All its data will be lost.", to}
			}
			return p.submit(c, api.KindVolumeCopy, api.CopyArgs{
				Source: args[0], Destination: c.String("to-volume"), Format: c.String("from-format"), ToFormat: c.String("to-format"),
				Overwrite: c.Bool("overwrite"), Shared: c.Bool("shared"), Bandwidth: c.Int64("bandwidth"),
			})
		},
	}.command()
}

func (p *program) volumeFlattenCommand() *cli.Command {
	return spec{
		name:    "volume flatten",
		args:    "VOLUME",
		summary: "Make an overlay independent of its backing images",
		text: "Copies the data that an overlay or linked clone reads from its backing chain into it, and removes the chain " +
			"from the guest's definition on all hosts. The guest may be running. A thin volume is extended and stays thin.\n\n" +
			"The former backing images are kept and named in the result. If interrupted, repeat the command. " +
			"To merge snapshots, use `virtlvm snapshot delete`.",
		example: "virtlvm volume flatten web1:vda",
		flags:   backgroundFlags(formatFlag("format", "the volume", declaredFormat), bandwidthFlag("the copy")),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindVolumeFlatten, api.FlattenArgs{Volume: args[0], Format: c.String("format"), Bandwidth: c.Int64("bandwidth")})
		},
	}.command()
}

func (p *program) volumeMoveCommand() *cli.Command {
	return spec{
		name:    "volume move",
		args:    "VOLUME",
		summary: "Move a volume to another volume group, host or pool",
		text: "Data is copied only if necessary. --plan shows which tier applies:\n\n" +
			"`transfer` (--to-host): only the lock moves.\n\n" +
			"`lightweight` (--to-pool): guest definitions are changed to refer to the volume through another libvirt " +
			"storage pool.\n\n" +
			"`full` (--to-vg): the data is copied to a new volume, by libvirt if the guest is running and otherwise by " +
			"qemu-img, which also verifies it. The guest's definition is updated. The old volume is deactivated and " +
			"tagged `virtlvm.superseded` so that no guest starts from it; delete it when you no longer need it. A failure " +
			"before the switch changes nothing. The snapshots of a guest's disk move with it.\n\n" +
			"Unless --host is specified, the command runs on the host that holds the volume or defines its guest.",
		example: "virtlvm volume move vg_san/vm1 --to-vg vg_two --plan",
		needs:   "{--to-vg VG | --to-host HOST | --to-pool POOL}",
		flags: backgroundFlags(
			valueFlag("to-vg", "Move the data to the volume group `VG`", ""),
			valueFlag("to-host", "`HOST` that receives the lock", ""),
			valueFlag("to-pool", "Destination libvirt storage `POOL`", ""),
			thinFlag(),
			valueFlag("name", "`NAME` of the new logical volume", "unchanged"),
			formatFlag("from-format", "the source", declaredFormat),
			valueFlag("to-format", "`FORMAT` of the new volume: raw or qcow2", "unchanged", "format"),
			bandwidthFlag("the copy"),
		),
		run: func(c *cli.Context, args []string) error {
			if given(c, "to-vg", "to-host", "to-pool") == 0 {
				return misuse(c, "a destination is required")
			}
			return p.submit(c, api.KindVolumeMove, api.MoveArgs{
				Volume: args[0], Thin: c.Bool("thin"), ToVG: c.String("to-vg"), ToHost: c.String("to-host"), ToPool: c.String("to-pool"),
				Name: c.String("name"), Format: c.String("to-format"), FromFormat: c.String("from-format"), Bandwidth: c.Int64("bandwidth"),
			})
		},
	}.command()
}
