package cli

import (
	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) volumeAssignCommand() *cli.Command {
	return spec{
		name:    "volume assign",
		args:    "VOLUME",
		needs:   "--guest GUEST|--independent",
		summary: "Set the owner of a disk",
		text: "`virtlvm guest delete` keeps a disk that is independent or belongs to another guest. The owner also applies to the " +
			"disk's snapshot layers, and survives moves and restores. The command attaches nothing, and the guest can be running.",
		example: "virtlvm volume assign vg_san/data --independent",
		flags: backgroundFlags(
			valueFlag("guest", "The disk belongs to `GUEST`", ""),
			boolFlag("independent", "The disk outlives every guest"),
			valueFlag("label", "The `LABEL` of the disk in a configuration of OpenTofu", "unchanged, or none for a new owner"),
			boolFlag("new-id", "Make this volume a disk of its own, such as an outdated copy that is in use again"),
		),
		run: func(c *cli.Context, args []string) error {
			a := api.AssignArgs{
				Volume: args[0], Guest: c.String("guest"), Independent: c.Bool("independent"), Label: c.String("label"), NewID: c.Bool("new-id"),
			}
			if a.Independent == (a.Guest != "") {
				return misuse(c, "specify either --guest or --independent")
			}
			return p.submit(c, api.KindVolumeAssign, a)
		},
	}.command()
}

func (p *program) diskIdentity(d api.DiskIdentity) {
	if d.ID == "" {
		return
	}
	p.field("disk", d.ID)
	p.field("owner", d.Owner)
	if d.Assigned {
		p.field("label", d.Label)
	}
}
