package cli

import (
	"path/filepath"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) backupCommand() *cli.Command {
	return noun("backup", "Back up and restore guests",
		p.backupCreateCommand(),
		p.backupListCommand(),
		p.backupVerifyCommand(),
		p.backupRestoreCommand(),
		p.backupPruneCommand(),
	)
}

func backupDirFlag() cli.Flag {
	return valueFlag("dir", "Backup directory `DIR`", "", "from-dir", "to-dir")
}

// prepareBackupDir requires the backup directory and converts it to an absolute path.
func prepareBackupDir(option string) func(*cli.Context) error {
	return func(c *cli.Context) error {
		if err := required(c, option); err != nil || filepath.IsAbs(c.String(option)) {
			return err
		}
		if c.String("host") != "" {
			return usageError("--%s requires an absolute path when used with --host", option)
		}
		dir, err := filepath.Abs(c.String(option))
		if err != nil {
			return err
		}
		return c.Set(option, dir)
	}
}

func (p *program) backupCreateCommand() *cli.Command {
	return spec{
		name:        "backup create",
		args:        "GUEST",
		destination: "to-dir",
		summary:     "Back up a guest to a directory",
		text: "Saves the disks, definition, NVRAM and TPM state in DIR/GUEST. The first backup is full, and later ones " +
			"contain only the changed blocks. If a disk needs another full backup, the result states why.\n\n" +
			"DIR must exist on the guest's host. " + filePolicy,
		example: "virtlvm backup create vm1 --to-dir /srv/backup",
		flags: backgroundFlags(
			valueFlag("to-dir", "Backup directory `DIR`", "", "dir"),
			boolFlag("full", "Create a full backup even if an increment is possible"),
		),
		prepare: prepareBackupDir("to-dir"),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindBackupCreate, api.BackupCreateArgs{Guest: args[0], Dir: c.String("to-dir"), Full: c.Bool("full")})
		},
	}.command()
}

func (p *program) backupVerifyCommand() *cli.Command {
	return spec{
		name:    "backup verify",
		args:    "[GUEST] [BACKUP]",
		needs:   "--dir DIR",
		summary: "Compare backups with their checksums",
		text: "Reads every file that the backups depend on. The command fails if one is missing or damaged, and names the " +
			"file and the backups that it affects. Encrypted images need no key.",
		example: "virtlvm backup verify vm1 --dir /srv/backup",
		flags:   backgroundFlags(backupDirFlag()),
		prepare: prepareBackupDir("dir"),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindBackupVerify, api.BackupVerifyArgs{Guest: optional(args), Dir: c.String("dir"), Backup: c.Args().Get(1)})
		},
	}.command()
}

func (p *program) backupRestoreCommand() *cli.Command {
	return spec{
		name:    "backup restore",
		args:    "GUEST [BACKUP]",
		needs:   "--dir DIR",
		summary: "Restore a guest from a backup",
		text: "Copies a backup, by default the latest, to new volumes, verifies them, and restores the definition, NVRAM " +
			"and TPM state. If GUEST still exists, it must be shut off. Its previous volumes are kept, but no guest can " +
			"start from them.\n\n" +
			"With --name, a new guest with its own UUID and MAC addresses is defined, and GUEST is not affected. " +
			"Only root can restore a backup.",
		example: "virtlvm backup restore vm1 --dir /srv/backup --name vm1-test",
		flags: backgroundFlags(
			backupDirFlag(),
			valueFlag("name", "Restore to a new guest called `NAME`", "", "to-guest"),
			valueFlag("to-vg", "Create the volumes in the volume group `VG`", "that of each original"),
			boolFlag("thin", "Create thin qcow2 volumes, whatever the originals were"),
			boolFlag("thick", "Create fully allocated volumes, whatever the originals were"),
			planFlag(),
		),
		prepare: prepareBackupDir("dir"),
		run: func(c *cli.Context, args []string) error {
			if c.IsSet("name") && c.String("name") == "" || len(args) > 1 && args[1] == "" {
				return misuse(c, "NAME and BACKUP must not be empty")
			}
			return p.submit(c, api.KindBackupRestore, api.BackupRestoreArgs{
				Guest: args[0], Dir: c.String("dir"), Backup: optional(args[1:]), Name: c.String("name"), ToVG: c.String("to-vg"),
				Thin: c.Bool("thin"), Thick: c.Bool("thick"),
			})
		},
	}.command()
}

func (p *program) backupPruneCommand() *cli.Command {
	return spec{
		name:    "backup prune",
		args:    "GUEST",
		needs:   "--dir DIR --keep N",
		summary: "Remove old backups",
		text: "Keeps the latest N backups that pass verification, and removes older ones and the files of interrupted " +
			"backups. If the oldest kept backup is an increment, it is first merged into a full backup, which needs " +
			"temporary space for one disk. The command can be interrupted at any time.",
		example: "virtlvm backup prune vm1 --dir /srv/backup --keep 7",
		flags: backgroundFlags(
			backupDirFlag(),
			&cli.IntFlag{Name: "keep", Usage: "Keep the latest `N` backups", DefaultText: "none"},
			boolFlag("no-merge", "Rewrite no image; also keep the backups that the latest N depend on"),
		),
		prepare: prepareBackupDir("dir"),
		run: func(c *cli.Context, args []string) error {
			if c.Int("keep") < 1 {
				return misuse(c, "--keep is required and must be at least 1")
			}
			return p.submit(c, api.KindBackupPrune, api.BackupPruneArgs{Guest: args[0], Dir: c.String("dir"), Keep: c.Int("keep"), NoMerge: c.Bool("no-merge")})
		},
	}.command()
}
