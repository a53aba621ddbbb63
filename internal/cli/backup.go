package cli

import (
	"context"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) backupCommand() *cli.Command {
	return noun("backup", "Back up and restore guests",
		p.backupCreateCommand(),
		p.backupListCommand(),
		p.backupVerifyCommand(),
		p.backupTestCommand(),
		p.backupRestoreCommand(),
		p.backupFilesCommand(),
		p.backupExtractCommand(),
		p.backupPruneCommand(),
		p.backupDeleteCommand(),
		p.backupCopyCommand(),
		p.backupRemoteCommand(),
		p.backupPolicyCommand(),
		p.backupStatusCommand(),
		p.backupExcludeCommand(),
	)
}

// backupDirFlag is for the commands that work in one directory of a guest.
func backupDirFlag() cli.Flag {
	return valueFlag("dir", "Backup directory `DIR`", "the only one with backups of the guest", "from-dir", "to-dir")
}

// knownDirFlag is for the commands that search all directories.
func knownDirFlag() cli.Flag {
	return valueFlag("dir", "Backup directory `DIR`", "those of the policies and of this host's manual backups", "from-dir", "to-dir")
}

// backupOrDate explains the argument BACKUP.
const backupOrDate = "BACKUP is an ID, a date such as 2027-03-01 or yesterday for the last backup of that day, or a time such as " +
	"'2027-03-01 06:00' for the last one until then."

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
	job := guestJob{kind: api.KindBackupCreate, parallel: parallelCopies}
	job.arguments = func(c *cli.Context, guest string) (any, error) {
		return api.BackupCreateArgs{
			Guest: guest, Dir: c.String("to-dir"), Full: c.Bool("full"), ExcludeDisks: listOption(c, "exclude-disk"),
			Bandwidth: c.Int64("bandwidth"), Compare: c.Bool("compare"), Compress: c.Bool("compress"),
		}, nil
	}
	return p.forGuests(spec{
		name:          "backup create",
		destination:   "to-dir",
		isDestination: isDirectory,
		summary:       "Back up guests to a directory",
		text: "Saves the disks, definition, NVRAM and TPM state in DIR/GUEST. The first backup is full, and later ones " +
			"contain only the changed blocks. If a disk needs another full backup, the result states why.\n\n" +
			"By default, DIR is that of the guest's policy, or else the one with its backups, or else the only one that the cluster " +
			"has used. It must exist on the guest's host. " + filePolicy + "\n\n" +
			"An operator specifies only the guest, whose policy must allow that with --operator-backups.",
		example: "virtlvm backup create vm1 --to-dir /srv/backup",
		flags: backgroundFlags(
			valueFlag("to-dir", "Backup directory `DIR`", "that of its policy or backups", "dir"),
			boolFlag("full", "Create a full backup even if an increment is possible"),
			boolFlag("compare", "Compare each whole disk with the previous backup; store missed changes and raise an alarm"),
			boolFlag("compress", "Compress the disks that are not encrypted"),
			&cli.StringSliceFlag{Name: "exclude-disk", Usage: "Leave out the disk `TARGET`, such as vdb; can be repeated"},
			bandwidthFlag("writing"),
		),
		prepare: func(c *cli.Context) error {
			if !c.IsSet("to-dir") {
				return nil
			}
			return prepareBackupDir("to-dir")(c)
		},
	}, job)
}

// isDirectory tells a directory from a guest, whose name is never empty, contains no slash and begins with no dot.
func isDirectory(c *cli.Context, argument string) bool {
	if argument == "" || strings.Contains(argument, "/") || strings.HasPrefix(argument, ".") {
		return true
	}
	info, err := os.Stat(argument)
	if err != nil || !info.IsDir() {
		return false
	}
	all, err := askCluster(c, func(d *client.Client, ctx context.Context) (api.ClusterGuests, error) {
		return d.ClusterGuestsOf(ctx, argument)
	})
	return err == nil && !slices.ContainsFunc(all.Guests, func(g api.ClusterGuest) bool { return g.Name == argument })
}

func (p *program) backupVerifyCommand() *cli.Command {
	return spec{
		name:    "backup verify",
		args:    "[GUEST] [BACKUP]",
		summary: "Compare backups with their checksums",
		text: "Reads every file that the backups depend on. The command fails if one is missing or damaged, and names the " +
			"file and the backups that it affects. Encrypted images need no key. " + backupOrDate,
		example: "virtlvm backup verify vm1",
		flags:   backgroundFlags(knownDirFlag(), remoteFlag(), bandwidthFlag("reading")),
		prepare: prepareDirOrRemote,
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindBackupVerify, api.BackupVerifyArgs{
				Guest: optional(args), Dir: c.String("dir"), Backup: c.Args().Get(1), Bandwidth: c.Int64("bandwidth"), FromRemote: fromRemote(c),
			})
		},
	}.command()
}

func (p *program) backupTestCommand() *cli.Command {
	return spec{
		name:    "backup test",
		args:    "GUEST [BACKUP]",
		summary: "Check that a backup boots",
		text: "Boots a backup, by default the latest, as a temporary guest without a network, and waits for its guest agent. " +
			"Without an agent, the boot is unconfirmed. It runs on another host if this one lacks the memory. Only the result " +
			"and a screenshot remain, next to the backup. Only root can test a backup.\n\n" +
			"With --remote, it downloads the off-site copy to scratch volumes, which need room for all its data. `virtlvm backup status` " +
			"then has the result, and the screenshot stays on the host.",
		example: "virtlvm backup test vm1",
		flags: backgroundFlags(
			valueFlag("dir", "Backup directory `DIR`", "the known one with the latest backup", "from-dir"),
			valueFlag("boot-timeout", "Wait at most `DURATION` for the agent", "10m if the guest is known to have one"),
			remoteFlag(),
			bandwidthFlag("the download"),
		),
		prepare: prepareDirOrRemote,
		run: func(c *cli.Context, args []string) error {
			seconds := int64(math.Ceil(c.Duration("boot-timeout").Seconds()))
			if c.IsSet("boot-timeout") && seconds < 1 {
				return misuse(c, "--boot-timeout must be greater than zero")
			}
			return p.submit(c, api.KindBackupTest, api.BackupTestArgs{
				Guest: args[0], Dir: c.String("dir"), Backup: optional(args[1:]), Timeout: seconds,
				FromRemote: fromRemote(c), Bandwidth: c.Int64("bandwidth"),
			})
		},
	}.command()
}

func optionalBackupDir(c *cli.Context) error {
	if !c.IsSet("dir") {
		return nil
	}
	return prepareBackupDir("dir")(c)
}

func (p *program) backupExcludeCommand() *cli.Command {
	return spec{
		name:    "backup exclude",
		args:    "GUEST TARGET...",
		summary: "Leave disks out of all backups of a guest",
		text: "TARGET is the name of a disk in the guest's definition, such as vdb. The setting follows the disk, " +
			"and applies to scheduled and manual backups. `virtlvm backup status` shows it.",
		example: "virtlvm backup exclude vm1 vdb",
		flags:   backgroundFlags(boolFlag("undo", "Include the disks again")),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindBackupExclude, api.BackupExcludeArgs{Guest: args[0], Disks: args[1:], Undo: c.Bool("undo")})
		},
	}.command()
}
