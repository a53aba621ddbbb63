package cli

import (
	"slices"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) backupRestoreCommand() *cli.Command {
	return spec{
		name:    "backup restore",
		args:    "GUEST [BACKUP]",
		summary: "Restore a guest from a backup",
		text: "Copies a backup, by default the latest, to new volumes while verifying it, and restores the definition, NVRAM " +
			"and TPM state. If GUEST still exists, it must be shut off. Its previous volumes are kept, but no guest can " +
			"start from them. " + backupOrDate + "\n\n" +
			"With --name, a new guest with its own UUID and MAC addresses is defined, and GUEST is not affected. " +
			"With --start, the guest runs from the backup at once, and the directory must remain available until `virtlvm volume list` " +
			"no longer shows its volumes as restoring. " +
			"Only root can restore a backup.",
		example: "virtlvm backup restore vm1 --dir /srv/backup --name vm1-test",
		flags: backgroundFlags(
			knownDirFlag(),
			remoteFlag(),
			valueFlag("name", "Restore to a new guest called `NAME`", "", "to-guest"),
			valueFlag("to-vg", "Create the volumes in the volume group `VG`", "where the guest is now", "vg"),
			boolFlag("thin", "Create thin qcow2 volumes, whatever the originals were"),
			boolFlag("thick", "Create fully allocated volumes, whatever the originals were"),
			boolFlag("start", "Start the guest on thin overlays, and copy the data while it runs"),
			valueFlag("disk", "Restore only the disk `TARGET` to a new volume, and change no guest", ""),
			valueFlag("network", "Connect all interfaces to `NETWORK`, or remove them with none", "as in the backup"),
			boolFlag("allow-damaged", "Restore all that is readable, and list the rest"),
			bandwidthFlag("reading"),
		),
		prepare: prepareDirOrRemote,
		run: func(c *cli.Context, args []string) error {
			if slices.ContainsFunc([]string{"name", "disk", "network"}, func(name string) bool { return c.IsSet(name) && c.String(name) == "" }) || len(args) > 1 && args[1] == "" {
				return misuse(c, "NETWORK, TARGET, NAME and BACKUP must not be empty")
			}
			return p.submit(c, api.KindBackupRestore, api.BackupRestoreArgs{
				Guest: args[0], Dir: c.String("dir"), Backup: optional(args[1:]), Name: c.String("name"), ToVG: c.String("to-vg"),
				Thin: c.Bool("thin"), Thick: c.Bool("thick"), Start: c.Bool("start"), Disk: c.String("disk"),
				Network: c.String("network"), AllowDamaged: c.Bool("allow-damaged"), Bandwidth: c.Int64("bandwidth"), FromRemote: fromRemote(c),
			})
		},
	}.command()
}
