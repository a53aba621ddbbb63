package cli

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/client"
)

func (p *program) volumeActivateCommand() *cli.Command {
	return spec{
		name:    "volume activate",
		args:    "VOLUME",
		summary: "Activate a volume on this host",
		text: "Locks the volume exclusively and activates it until you run `virtlvm volume deactivate` or the host shuts " +
			"down. Guests on other hosts cannot use it in the meantime. A guest that starts on this host takes the volume " +
			"over if nothing has it open, and releases it when it stops.",
		example: "virtlvm volume activate vg_san/template --shared",
		flags:   []cli.Flag{boolFlag("shared", "Acquire a shared lock; refused while a guest writes to the volume")},
		run: func(c *cli.Context, args []string) error {
			mode := model.ModeEX
			if c.Bool("shared") {
				mode = model.ModeSH
			}
			return p.changeActivation(c, func(d *client.Client, ctx context.Context) (api.Command, error) {
				return d.Activate(ctx, api.VolumeRequest{Volume: args[0], Mode: string(mode)})
			})
		},
	}.command()
}

func (p *program) volumeDeactivateCommand() *cli.Command {
	return spec{
		name:    "volume deactivate",
		args:    "VOLUME",
		summary: "Deactivate a volume on this host",
		text: "Deactivates the volume and releases its lock. The command is refused while the volume is open or a guest on " +
			"this host needs it.",
		example: "virtlvm volume deactivate vg_san/template",
		run: func(c *cli.Context, args []string) error {
			return p.changeActivation(c, func(d *client.Client, ctx context.Context) (api.Command, error) {
				return d.Deactivate(ctx, api.VolumeRequest{Volume: args[0]})
			})
		},
	}.command()
}

func (p *program) changeActivation(c *cli.Context, change call[api.Command]) error {
	command, err := ask(c, slow, change)
	if err != nil {
		return err
	}
	if err = verdict(command); err != nil && !c.Bool("json") {
		return err
	}
	return errors.Join(show(p, c, command, p.outcome), err)
}
