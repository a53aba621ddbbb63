package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

const unlimited = "unlimited"

func retentionFlags() []cli.Flag {
	return []cli.Flag{
		valueFlag("keep-last", "Keep the latest `N` backups", "", "keep"),
		valueFlag("keep-daily", "Keep the latest backup of each of the last `N` days that have one", ""),
		valueFlag("keep-weekly", "Likewise for `N` weeks", ""),
		valueFlag("keep-monthly", "Likewise for `N` months", ""),
		valueFlag("keep-yearly", "Likewise for `N` years", ""),
	}
}

// retentionOptions returns the values of retentionFlags, in their order. One that is not specified is nil.
func retentionOptions(c *cli.Context) (counts []*int, err error) {
	for _, f := range retentionFlags() {
		n, name := new(api.KeepUnlimited), f.Names()[0]
		if c.String(name) != unlimited {
			if n, err = optionalNumber(c, name); err != nil || n != nil && *n < 0 {
				return nil, misuse(c, "--%s must be a number of at least 1, 0 for none, or %s", name, unlimited)
			}
		}
		counts = append(counts, n)
	}
	return counts, nil
}

func (p *program) backupPruneCommand() *cli.Command {
	question := func(_ *cli.Context, args []string) string {
		return fmt.Sprintf("Delete the backups of guest %s that the rules do not keep?", args[0])
	}
	return p.destructive(question, spec{
		name:    "backup prune",
		args:    "GUEST",
		needs:   "--keep-last N",
		summary: "Remove old backups",
		text: "Keeps each backup that one of the rules selects, and removes the others and the files of interrupted backups. " +
			"The rules are those of restic, and N can be unlimited. Data that a kept backup still needs is merged with its " +
			"increment. The command can be interrupted at any time. With --plan, it shows why each backup stays.",
		example: "virtlvm backup prune vm1 --keep-daily 7 --keep-weekly 4",
		flags: backgroundFlags(append(retentionFlags(),
			backupDirFlag(),
			boolFlag("no-merge", "Modify no image; also keep the backups that the selected ones depend on"),
			valueFlag("policy", "Consider only the backups of `POLICY`, which may be deleted", "all backups"),
			bandwidthFlag("reading and writing"),
		)...),
		prepare: optionalBackupDir,
		run: func(c *cli.Context, args []string) error {
			counts, err := retentionOptions(c)
			if err != nil {
				return err
			}
			a := api.BackupPruneArgs{Guest: args[0], Dir: c.String("dir"), NoMerge: c.Bool("no-merge"), Policy: c.String("policy"), Bandwidth: c.Int64("bandwidth")}
			if c.IsSet("policy") && a.Policy == "" {
				return misuse(c, "--policy must not be empty")
			}
			for i, rule := range []*int{&a.Last, &a.Daily, &a.Weekly, &a.Monthly, &a.Yearly} {
				*rule = *cmp.Or(counts[i], rule)
			}
			if a.Retention == (api.Retention{}) {
				return misuse(c, "--keep-last or another rule is required and must be at least 1")
			}
			if a.Last > 0 { // every release understands this field
				a.Keep, a.Last = a.Last, 0
			}
			return p.submit(c, api.KindBackupPrune, a)
		},
	})
}

func (p *program) backupDeleteCommand() *cli.Command {
	return spec{
		name:    "backup delete",
		args:    "GUEST [BACKUP]",
		summary: "Remove one backup, or all of a guest",
		text: "Data that later backups need is merged into them. A damaged backup cannot be merged, so it can be removed only with its " +
			"dependents.\n\n" +
			"--all removes the guest's backups in one directory, or its chains in one remote that belong to this cluster. If several " +
			"guests have had the name, specify a UUID from `virtlvm backup list --space`.",
		example: "virtlvm backup delete vm1 20260301T020000Z-5f1c9a",
		flags: backgroundFlags(
			backupDirFlag(),
			boolFlag("with-dependents", "Also remove the increments that are based on it"),
			boolFlag("all", "Remove all backups of the guest, in place of BACKUP"),
			valueFlag("remote", "With --all, remove those in `REMOTE` instead", ""),
			yesFlag(),
		),
		prepare:  prepareDirOrRemote,
		verbatim: true, // with --all, a UUID must not become a name, which several guests may have had
		run:      p.deleteBackups,
	}.command()
}

func (p *program) deleteBackups(c *cli.Context, args []string) error {
	a := api.BackupDeleteArgs{
		Guest: args[0], Dir: c.String("dir"), Backup: optional(args[1:]), Dependents: c.Bool("with-dependents"), All: c.Bool("all"),
		FromRemote: fromRemote(c),
	}
	if a.All == (len(args) == 2) {
		return misuse(c, "specify either BACKUP or --all")
	}
	if a.All {
		question := "Delete all backups of guest " + a.Guest + after(" in ", cmp.Or(a.Remote, a.Dir)) + "?"
		return p.submitLoss(c, api.KindBackupDelete, a, a.Guest, question)
	}
	var err error
	a.Guest, err = resolveGuest(c, a.Guest)
	if err != nil {
		return err
	}
	what := "backup " + a.Backup + " of guest " + a.Guest
	if a.Dependents {
		what += " with all increments that are based on it"
	}
	return p.submitLoss(c, api.KindBackupDelete, a, "backup "+a.Backup, "Delete "+what+"?")
}

func (p *program) prunePlan(plan api.CommandPlan) error {
	p.printf("\n")
	return p.table("BACKUP|CREATED|ACTION|REASON", collect(plan.Backups, func(b api.PlannedBackup) []string {
		return []string{b.ID, backupTime(b.Created), map[bool]string{true: "keep", false: "remove"}[b.Keep], b.Reason}
	}))
}

// backupTime returns "" for the zero time.
func backupTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format(time.DateTime)
}
