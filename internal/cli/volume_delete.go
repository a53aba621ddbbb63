package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

// eraseFlags adds the options that erase and delete share.
func eraseFlags(flags ...cli.Flag) []cli.Flag {
	return backgroundFlags(append(flags,
		bandwidthFlag("zeroing", "throttle"),
		boolFlag("discard", "Discard the blocks afterwards, so that the storage can reclaim them"),
		yesFlag(),
	)...)
}

func (p *program) volumeEraseCommand() *cli.Command {
	return spec{
		name:    "volume erase",
		args:    "VOLUME",
		summary: "Overwrite an unused volume with zeros",
		text: "Zeroes the volume in the background. Progress is recorded in its tags: to resume a cancelled or failed " +
			"erase, repeat the command on any host. No guest can start from a partially erased volume. Volumes of a guest " +
			"with a managed save image are refused.\n\n" +
			"A resumed erase reads the part that was zeroed, regardless of --bandwidth, and zeroes what has been written there since.",
		example: "virtlvm volume erase vg_san/vm1 --bandwidth 200M",
		flags:   eraseFlags(),
		run: func(c *cli.Context, args []string) error {
			a := api.EraseArgs{Volume: args[0], Throttle: c.Int64("bandwidth"), Discard: c.Bool("discard")}
			return p.submitLoss(c, api.KindVolumeErase, a, a.Volume, "Erase volume "+a.Volume+"? All its data will be lost.")
		},
	}.command()
}

func (p *program) volumeDeleteCommand() *cli.Command {
	return spec{
		name:    "volume delete",
		args:    "VOLUME",
		summary: "Delete an unused volume",
		text: "Removes a logical volume. The command refuses templates, snapshot origins, and volumes that a guest or a " +
			"guest definition on any running host uses.\n\n" +
			"With --zero, or if the setting `zero-on-delete` applies, the volume is erased first. If erasing " +
			"fails, the volume is not removed.",
		example: "virtlvm volume delete vg_san/vm1 --zero",
		flags:   eraseFlags(boolFlag("zero", "Overwrite the volume with zeros first")),
		run: func(c *cli.Context, args []string) error {
			a := api.DeleteArgs{Volume: args[0], Zero: c.Bool("zero"), Throttle: c.Int64("bandwidth"), Discard: c.Bool("discard")}
			return p.submitLoss(c, api.KindVolumeDelete, a, a.Volume, "Delete volume "+a.Volume+"? All its data will be lost.")
		},
	}.command()
}
