package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) backupListCommand() *cli.Command {
	return spec{
		name:    "backup list",
		args:    "[GUEST]",
		summary: "List backups",
		text: "Lists backups, oldest first, with the results of `virtlvm backup verify` and `virtlvm backup test`. NOTE shows known " +
			"damage, why a backup is full, the disks that it lacks, and whether its guest was deleted. `virtlvm backup status` has " +
			"the results for a remote.",
		example: "virtlvm backup list vm1",
		flags:   []cli.Flag{knownDirFlag(), remoteFlag(), boolFlag("space", "Show the space of each guest and directory instead")},
		prepare: prepareDirOrRemote,
		run: func(c *cli.Context, args []string) error {
			var list api.BackupList
			selected := api.BackupListArgs{Guest: optional(args), Dir: c.String("dir"), FromRemote: fromRemote(c)}
			if err := p.runQuietly(c, api.KindBackupList, selected, &list); err != nil {
				return err
			}
			if c.Bool("space") {
				return show(p, c, list, p.backupSpace)
			}
			return show(p, c, list, p.backups)
		},
	}.command()
}

// runQuietly waits for a short command, and decodes its result. It prints only the warnings, to standard error.
func (p *program) runQuietly(c *cli.Context, kind string, args, result any) error {
	encoded, err := json.Marshal(args)
	if err != nil {
		return err
	}
	conn, executor, done, err := connectOrigin(c)
	if err != nil {
		return err
	}
	defer done()
	command, err := limited(c, slow, func(ctx context.Context) (api.Command, error) {
		command, err := conn.Run(ctx, api.CommandRequest{Kind: kind, Args: encoded, Executor: executor})
		for pause := time.Duration(0); err == nil && command.Finished.IsZero(); pause = p.pause {
			time.Sleep(pause)
			command, err = conn.AwaitCommand(ctx, command.ID)
		}
		return command, err
	})
	if err != nil {
		return err
	}
	for _, w := range command.Warnings {
		warn(c, w.Message)
	}
	if err := verdict(command); err != nil {
		return err
	}
	return json.Unmarshal(command.Answer, result)
}

func (p *program) backups(list api.BackupList) error {
	return p.table("GUEST|BACKUP|CREATED??|TYPE|SIZE|VERIFIED?|BOOT TEST|POLICY?|NOTE", collect(list.Backups, func(b api.Backup) []string {
		test := cmp.Or(b.Test, &api.BootTest{}).Result
		size := api.FormatSize(b.Used())
		notes := strings.Join(backupNotes(b, list.Backups), "; ")
		return []string{b.Guest, b.ID, backupTime(b.Created), b.Type, size, backupTime(b.Verified), test, b.Policy, notes}
	}))
}

// backupNotes also tells a backup from the others in a list, where the columns do not.
func backupNotes(b api.Backup, all []api.Backup) (notes []string) {
	const seedSize = 4 << 20 // it is not worth a note that a disk like a cloud-init seed is copied each time
	isFull := func(d api.BackupDisk) bool {
		return d.Reason != "" && (b.Type == api.BackupFull || d.VirtualSize > seedSize)
	}
	if b.Problem != "" {
		notes = append(notes, "unusable: "+b.Problem)
	} else if i := slices.IndexFunc(b.Disks, isFull); i >= 0 {
		notes = append(notes, b.Disks[i].Target+": "+b.Disks[i].Reason)
	}
	if b.OperatorPolicy != "" {
		notes = append(notes, "taken by an operator")
	}
	if !b.GuestDeleted.IsZero() {
		notes = append(notes, deletionNote(b))
	}
	if b.RetiredSize > 0 {
		notes = append(notes, "with the data of pruned backups")
	}
	if len(b.Omitted) > 0 {
		notes = append(notes, "without "+api.ListOmitted(b.Omitted))
	}
	if slices.ContainsFunc(all, func(other api.Backup) bool { return other.Dir != b.Dir }) {
		notes = append(notes, "in "+b.Dir)
	}
	isNamesake := func(other api.Backup) bool { return other.Guest == b.Guest && other.UUID != b.UUID && other.UUID != "" }
	if b.UUID != "" && slices.ContainsFunc(all, isNamesake) {
		notes = append(notes, "UUID "+b.UUID)
	}
	return notes
}
