package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) backupListCommand() *cli.Command {
	return spec{
		name:    "backup list",
		args:    "[GUEST]",
		summary: "List the backups in a directory",
		text: "Lists backups, oldest first, with the results of `virtlvm backup verify` and `virtlvm backup test`. NOTE shows known " +
			"damage, why a backup is full, and the disks that it lacks.",
		example: "virtlvm backup list vm1 --dir /srv/backup",
		flags:   []cli.Flag{knownDirFlag(), remoteFlag()},
		prepare: prepareDirOrRemote,
		run: func(c *cli.Context, args []string) error {
			list, err := p.fetchBackups(c, api.BackupListArgs{Guest: optional(args), Dir: c.String("dir"), FromRemote: fromRemote(c)})
			if err != nil {
				return err
			}
			return show(p, c, list, p.backups)
		},
	}.command()
}

func (p *program) fetchBackups(c *cli.Context, args api.BackupListArgs) (list api.BackupList, err error) {
	encoded, _ := json.Marshal(args) // strings only
	conn, executor, done, err := connectOrigin(c)
	if err != nil {
		return list, err
	}
	defer done()
	command, err := limited(c, slow, func(ctx context.Context) (api.Command, error) {
		command, err := conn.Run(ctx, api.CommandRequest{Kind: api.KindBackupList, Args: encoded, Executor: executor})
		for pause := time.Duration(0); err == nil && command.Finished.IsZero(); pause = p.pause {
			time.Sleep(pause)
			command, err = conn.AwaitCommand(ctx, command.ID)
		}
		return command, err
	})
	if err == nil {
		err = verdict(command)
	}
	if err == nil {
		err = json.Unmarshal(command.Answer, &list)
	}
	return list, err
}

func (p *program) backups(list api.BackupList) error {
	return p.table("GUEST|BACKUP|CREATED|TYPE|SIZE|VERIFIED|BOOT TEST|NOTE", collect(list.Backups, func(b api.Backup) []string {
		var note string
		if b.Problem != "" {
			note = "unusable: " + b.Problem
		}
		for _, d := range b.Disks {
			if note == "" && d.Reason != "" {
				note = d.Target + ": " + d.Reason
			}
		}
		if len(b.Omitted) > 0 {
			note = strings.TrimPrefix(note+"; without "+api.ListOmitted(b.Omitted), "; ")
		}
		test := cmp.Or(b.Test, &api.BootTest{}).Result
		return []string{b.Guest, b.ID, backupTime(b.Created), b.Type, api.FormatSize(b.Size), backupTime(b.Verified), test, note}
	}))
}
