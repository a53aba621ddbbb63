package cli

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func remoteFlag() cli.Flag {
	return valueFlag("remote", "Use the off-site copy in `REMOTE` instead of a directory; requires root", "")
}

// prepareDirOrRemote requires exactly one of --dir and --remote.
func prepareDirOrRemote(c *cli.Context) error {
	switch {
	case !c.IsSet("remote"):
		return optionalBackupDir(c)
	case c.IsSet("dir"):
		return misuse(c, "specify either --dir or --remote")
	}
	return required(c, "remote")
}

func fromRemote(c *cli.Context) api.FromRemote { return api.FromRemote{Remote: c.String("remote")} }

func (p *program) backupRemoteCommand() *cli.Command {
	return noun("backup remote", "Configure rclone for off-site copies",
		p.remoteSetCommand(), p.remoteListCommand(), p.remoteAcceptCommand(), p.remoteDeleteCommand())
}

func (p *program) remoteSetCommand() *cli.Command {
	return spec{
		name:    "backup remote set",
		needs:   "--config FILE",
		summary: "Store the rclone configuration on all hosts",
		text: "Replaces all remotes with those in an unencrypted rclone.conf. Only root can read it, and it is not stored on the " +
			"shared storage or in a backup, so keep a copy elsewhere. A FILE of `-` is standard input. Requires root.",
		example: "virtlvm backup remote set --config /root/.config/rclone/rclone.conf",
		flags:   []cli.Flag{valueFlag("config", "Read the configuration from `FILE`", "")},
		prepare: func(c *cli.Context) error { return required(c, "config") },
		run: func(c *cli.Context, _ []string) error {
			lines, err := p.secretLines(c, "config")
			if err != nil {
				return err
			}
			return p.setRemotes(c, strings.Join(lines, "\n")+"\n", "set the rclone configuration")
		},
	}.command()
}

func (p *program) remoteAcceptCommand() *cli.Command {
	return spec{
		name:    "backup remote accept",
		args:    "REMOTE",
		summary: "Accept a replaced remote, or take over its chains",
		text: "A cluster remembers the remote that it first finds at a path, and no host writes to another. Run this on a host that " +
			"sees the right one after you have replaced or emptied it, or changed its password. Those accepted before remain valid. " +
			"Use --take-over once the other cluster is gone for good, and never in a drill. Requires root.",
		example: "virtlvm backup remote accept offsite: --take-over",
		flags: backgroundFlags(
			boolFlag("take-over", "Let this cluster expire the chains that other clusters have uploaded of its guests"),
			boolFlag("undo", "Forget the remotes at a path that no policy uses"),
		),
		run: func(c *cli.Context, args []string) error {
			a := api.BackupRemoteAcceptArgs{Remote: args[0], TakeOver: c.Bool("take-over"), Undo: c.Bool("undo")}
			return p.submit(c, api.KindBackupRemoteAccept, a)
		},
	}.command()
}

func (p *program) remoteDeleteCommand() *cli.Command {
	return spec{
		name:    "backup remote delete",
		summary: "Delete the rclone configuration from all hosts",
		text:    "The off-site copies remain, but an encrypted one cannot be read without the passwords in the configuration. Requires root.",
		example: "virtlvm backup remote delete",
		flags:   []cli.Flag{yesFlag()},
		run: func(c *cli.Context, _ []string) error {
			if p.mayAsk(c) && !p.confirm(c, "Delete the rclone configuration, with its passwords, from all hosts?") {
				return errors.New("cancelled; the configuration was not deleted")
			}
			return p.setRemotes(c, "", "deleted the rclone configuration")
		},
	}.command()
}

// setRemotes also names the policies whose remotes are missing afterwards.
func (p *program) setRemotes(c *cli.Context, config, done string) error {
	var stranded []api.BackupPolicy
	return request(p, c, slow, func(conn *client.Client, ctx context.Context) (api.Replication, error) {
		r, err := conn.SetBackupRemotes(ctx, api.BackupRemotesRequest{Config: config})
		if remotes, unlisted := conn.BackupRemotes(ctx); err == nil && unlisted == nil {
			stranded, _ = conn.BackupPolicies(ctx) //nolint:errcheck // their uploads raise an alarm anyway
			stranded = slices.DeleteFunc(stranded, func(b api.BackupPolicy) bool {
				return b.CopyTo == "" || b.CopyTo[0] == '/' || slices.ContainsFunc(remotes, func(r api.BackupRemote) bool {
					return strings.HasPrefix(b.CopyTo, r.Name+":")
				})
			})
		}
		return r, err
	}, func(r api.Replication) error {
		err := p.replicated(done)(r)
		for _, warning := range r.Warnings {
			p.paragraph("warning: ", cell(warning))
		}
		for _, b := range stranded {
			p.paragraph("warning: ", cell("backup policy "+b.Name+" can no longer copy to "+b.CopyTo))
		}
		return err
	})
}

func (p *program) remoteListCommand() *cli.Command {
	return spec{
		name:    "backup remote list",
		summary: "List the remotes in the rclone configuration",
		text:    "A REMOTE in other commands is one of these names, NAME:PATH, or an absolute path.",
		example: "virtlvm backup remote list",
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, slow, "remotes", (*client.Client).BackupRemotes, func(all []api.BackupRemote) error {
				return p.table("NAME|TYPE|ENCRYPTED", collect(all, func(r api.BackupRemote) []string {
					return []string{r.Name, r.Type, map[bool]string{true: api.Yes, false: api.No}[r.Encrypted]}
				}))
			})
		},
	}.command()
}

func (p *program) backupCopyCommand() *cli.Command {
	return spec{
		name:    "backup copy",
		args:    "GUEST",
		needs:   "--remote REMOTE",
		summary: "Upload the backups of a guest to a remote",
		text: "Uploads the backups that follow the remote's latest, or else the latest one. It continues an interrupted upload of " +
			"any host. A policy with --copy-to runs this after each backup. Only root can copy backups.",
		example: "virtlvm backup copy vm1 --remote offsite:",
		flags: backgroundFlags(
			backupDirFlag(),
			valueFlag("remote", "Upload to `REMOTE`", "", "copy-to"),
			boolFlag("new-chain", "Upload the next backup in full, or the latest again"),
			unencryptedFlag(),
			bandwidthFlag("the upload"),
		),
		prepare: func(c *cli.Context) error { return cmp.Or(optionalBackupDir(c), required(c, "remote")) },
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindBackupCopy, api.BackupCopyArgs{
				Guest: args[0], Dir: c.String("dir"), Remote: c.String("remote"), NewChain: c.Bool("new-chain"), Bandwidth: c.Int64("bandwidth"),
				Unencrypted: c.Bool("unencrypted"),
			})
		},
	}.command()
}

func unencryptedFlag() cli.Flag {
	return boolFlag("unencrypted", "Allow a remote that is neither a path nor of type crypt, where others can read the guests' data")
}
