package cli

import (
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func whereFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "live", Usage: "change the running guest, as without --live and --config if it runs"},
		&cli.BoolFlag{Name: "config", Usage: "change its definition, as without --live and --config if it does not run"},
	}
}

func (p *program) guestAttachCommand() *cli.Command {
	return &cli.Command{
		Name: "attach", Usage: "attach a volume to a guest as a disk or CD medium",
		UsageText:   "virtlvm guest attach GUEST VG/LV [--target DISK] [--cdrom] [--live] [--config] [--format raw|qcow2] [--secret UUID] [--read-only] [--deadline DURATION] [--on-disconnect continue|cancel] [--detach]",
		Description: description("The volume is taken for the guest on its host, then libvirt attaches it; undone as a whole if\nanything fails. `virsh attach-disk` calls no hook, and so finds only volumes that are active.\nDone where the guest runs, else where it is defined, unless --host names a host.\nIf --target is a CD drive, the volume replaces its medium and is read-only.", "virtlvm guest attach vm1 vg_san/data --live --config"),
		Flags: append(append([]cli.Flag{
			&cli.StringFlag{Name: "target", Usage: "name of the disk in the guest, `DISK`", DefaultText: "the first of vda, vdb, ... that is free"},
			&cli.BoolFlag{Name: "cdrom", Usage: "insert the volume into the first empty CD drive, or into --target"},
			&cli.StringFlag{Name: "format", Usage: "`FORMAT` of what is on the volume: raw or qcow2; never guessed", DefaultText: "as a definition or tag declares, else raw"},
			&cli.StringFlag{Name: "secret", Usage: "`UUID` of the libvirt secret of a LUKS-encrypted volume", DefaultText: "as a definition or tag declares"},
			&cli.BoolFlag{Name: "read-only", Usage: "share the volume, and do not write it"},
		}, whereFlags()...), runFlags()...),
		Action: func(c *cli.Context) error {
			if err := args(c, 2, 2); err != nil {
				return err
			}
			volume, err := volumeName(c.Args().Get(1))
			if err != nil {
				return err
			}
			return p.run(c, api.KindGuestAttach, api.AttachArgs{
				Guest: c.Args().Get(0), Volume: volume, Target: c.String("target"), Live: c.Bool("live"), Config: c.Bool("config"),
				Format: c.String("format"), ReadOnly: c.Bool("read-only"), CDROM: c.Bool("cdrom"), Secret: c.String("secret"),
			})
		},
	}
}

func (p *program) guestDetachCommand() *cli.Command {
	return &cli.Command{
		Name: "detach", Usage: "detach a disk from a guest, or eject a CD medium",
		UsageText:   "virtlvm guest detach GUEST VG/LV|DISK [--live] [--config] [--deadline DURATION] [--on-disconnect continue|cancel] [--detach]",
		Description: description("A running guest lets go of a disk when it likes: where it does not within a minute, nothing else\nis changed and the command fails. The lock follows when the disk is gone.\nFor a CD drive, the medium is ejected and the drive remains.", "virtlvm guest detach vm1 vdb --live --config"),
		Flags:       append(whereFlags(), runFlags()...),
		Action: func(c *cli.Context) error {
			if err := args(c, 2, 2); err != nil {
				return err
			}
			return p.run(c, api.KindGuestDetach, api.DetachArgs{Guest: c.Args().Get(0), Disk: strings.TrimPrefix(c.Args().Get(1), "/dev/"), Live: c.Bool("live"), Config: c.Bool("config")})
		},
	}
}
