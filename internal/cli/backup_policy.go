package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) backupPolicyCommand() *cli.Command {
	return noun("backup policy", "Back up guests on a schedule",
		p.policySetCommand(), p.policyListCommand(), p.policyShowCommand(), p.policyRunCommand(), p.policyDeleteCommand())
}

func (p *program) policySetCommand() *cli.Command {
	return spec{
		name:    "backup policy set",
		args:    "POLICY",
		summary: "Create or change a backup policy",
		text: "The policy is stored on the shared storage. At each scheduled time, every selected guest is backed up on its " +
			"host, and the policy's own backups are pruned. A new policy needs --dir, which must be the same share on all hosts. " +
			"An existing one keeps the settings that are not specified, except that --guests, --tag, --any-tag and --all together " +
			"replace its selection. It backs up both the guests of --guests and those with the tags.\n\n" +
			"CALENDAR is a calendar event as in systemd.time(7), or never. N is a number or unlimited; without any " +
			"rule, all backups are kept. Only root can set a policy.",
		example: "virtlvm backup policy set nightly --dir /srv/backup --schedule 02:00 --keep-daily 7 --keep-weekly 4",
		flags: backgroundFlags(append([]cli.Flag{
			backupDirFlag(),
			&cli.StringSliceFlag{Name: "guests", Aliases: []string{"guest"}, Usage: "Select the guests in `LIST`, by name or by a pattern such as 'web*'; can be repeated", DefaultText: "all"},
			tagFilterFlag("Select"),
			tagListFlag("any-tag", "Select the guests that have any of the tags in `LIST`"),
			boolFlag("all", "Select all guests"),
			&cli.StringSliceFlag{Name: "except", Usage: "Leave out the guests in `LIST`; an empty one removes the exceptions"},
			valueFlag("schedule", "Create backups at `CALENDAR`", "daily"),
			valueFlag("verify", "Verify all backups at `CALENDAR`, and compare the disks in the next backup", "monthly"),
			valueFlag("test", "Boot the latest backup of each guest at `CALENDAR`", api.Never),
			boolFlag("compress", "Compress the disks that are not encrypted, as a new policy does if all hosts can"),
			boolFlag("no-compress", "Write uncompressed backups"),
			bandwidthFlag("each run"),
			valueFlag("copy-to", "Upload each backup to `REMOTE`; an empty one ends that", ""),
			unencryptedFlag(),
			valueFlag("copy-bandwidth", "Limit each upload to `RATE`", "as for --bandwidth"),
			valueFlag("test-remote", "Download and boot the latest off-site backup of each guest at `CALENDAR`", api.Never),
			valueFlag("operator-backups", "Let operators take `NUMBER` backups of a guest between two scheduled ones", "0"),
			valueFlag("chain-days", "Begin a new chain in the remote after `NUMBER` days", strconv.Itoa(api.DefaultChainDays)),
			boolFlag("resume", "Give the policy its schedules back after a cluster restore"),
			valueFlag("time-zone", "`ZONE` of the schedules and rules, such as Europe/Berlin", "that of the host"),
			valueFlag("keep-deleted", "Remove its backups of a guest whose deletion has reached `AGE`, such as 90d", unlimited),
			valueFlag("parallel", "Run at most `NUMBER` backups at a time on each host", "2"),
		}, retentionFlags()...)...),
		prepare: func(c *cli.Context) error {
			for _, name := range []string{"schedule", "verify", "test", "test-remote", "time-zone"} {
				if c.IsSet(name) && strings.TrimSpace(c.String(name)) == "" {
					return misuse(c, "--%s must not be empty", name)
				}
			}
			return optionalBackupDir(c)
		},
		run: p.setPolicy,
	}.command()
}

func (p *program) setPolicy(c *cli.Context, args []string) error {
	keep, err := retentionOptions(c)
	if err != nil {
		return err
	}
	a := api.BackupPolicySetArgs{
		Name: args[0], Dir: c.String("dir"), Guests: listOption(c, "guests"), Schedule: c.String("schedule"), Verify: c.String("verify"), TimeZone: c.String("time-zone"),
		Last: keep[0], Daily: keep[1], Weekly: keep[2], Monthly: keep[3], Yearly: keep[4], Test: c.String("test"), Resume: c.Bool("resume"),
	}
	if c.IsSet("bandwidth") {
		a.Bandwidth = new(c.Int64("bandwidth"))
	}
	switch {
	case c.IsSet("compress") && c.IsSet("no-compress"):
		return misuse(c, "specify either --compress or --no-compress")
	case c.IsSet("compress"):
		a.Compress = new(c.Bool("compress"))
	case c.IsSet("no-compress"):
		a.Compress = new(!c.Bool("no-compress"))
	}
	a.TestRemote = c.String("test-remote")
	a.OperatorBackups, err = optionalNumber(c, "operator-backups")
	if err != nil {
		return err
	}
	a.Unencrypted = c.Bool("unencrypted")
	if c.IsSet("copy-to") {
		a.CopyTo = new(c.String("copy-to"))
	}
	if c.IsSet("copy-bandwidth") {
		a.CopyBandwidth = new(c.Int64("copy-bandwidth"))
	}
	if a.ChainDays, err = optionalNumber(c, "chain-days"); err != nil {
		return err
	}
	if err := readPolicyTags(c, &a); err != nil {
		return err
	}
	if c.IsSet("guests") && len(a.Guests) == 0 || c.Bool("all") && len(a.Guests)+len(a.Tags) > 0 {
		return misuse(c, "specify either --all, or --tag, or --guests with at least one name or pattern")
	}
	if c.Bool("all") || slices.Equal(a.Guests, []string{"all"}) {
		a.Guests = []string{"*"}
	}
	if c.IsSet("except") {
		a.Except = new(listOption(c, "except"))
	}
	if a.Parallel, err = optionalNumber(c, "parallel"); err != nil {
		return err
	}
	a.KeepDeleted, err = keepDeletedOption(c)
	if err != nil {
		return err
	}
	return p.submit(c, api.KindBackupPolicySet, a)
}

// readPolicyTags reads --tag and --any-tag. A policy that keeps several of its tags also keeps their meaning, so that a command that
// is repeated, or has one tag more or less, does not end the backups of the other guests.
func readPolicyTags(c *cli.Context, a *api.BackupPolicySetArgs) error {
	if c.IsSet("tag") && c.IsSet("any-tag") {
		return misuse(c, "specify either --tag or --any-tag")
	}
	a.Tags = slices.Concat(listOption(c, "tag"), listOption(c, "any-tag"))
	tags := api.SortedSet(a.Tags)
	if c.IsSet("any-tag") || len(tags) < 2 {
		return nil
	}

	stored, err := askCluster(c, (*client.Client).BackupPolicies)
	if err != nil {
		return err
	}
	selectsAny := slices.ContainsFunc(stored, func(b api.BackupPolicy) bool {
		kept := slices.DeleteFunc(slices.Clone(tags), func(tag string) bool { return !slices.Contains(b.Tags, tag) })
		return b.Name == a.Name && !b.AllTags && len(kept) > 1
	})
	if selectsAny {
		warn(c, "policy "+a.Name+" still selects the guests with any of these tags, as --any-tag does; "+
			"to require all of them, first give it only one")
	}
	a.AllTags = !selectsAny
	return nil
}

func (p *program) policyListCommand() *cli.Command {
	return spec{
		name:    "backup policy list",
		summary: "List the backup policies",
		text: "Every host has the same policies. USED is the size of a policy's backups, and FREE the room in its directory. For " +
			"their results, see `virtlvm backup status`.",
		example: "virtlvm backup policy list",
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, slow, "backup policies", (*client.Client).BackupPolicies, func(all []api.BackupPolicy) error {
				return p.policies(all, spaceOfPolicies(c))
			})
		},
	}.command()
}

func (p *program) policies(all []api.BackupPolicy, space map[string]policySpace) error {
	return p.table("POLICY|GUESTS|DIRECTORY|SCHEDULE|KEEP|COPY TO|USED?|FREE?", collect(all, func(b api.BackupPolicy) []string {
		its := space[b.Name]
		return []string{b.Name, policyGuests(b), b.Dir, b.Schedule, api.FormatRetention(b.Retention), b.CopyTo, its.used(), its.free()}
	}))
}

func policyGuests(b api.BackupPolicy) string {
	parts := slices.Clone(b.Guests)
	if len(b.Tags) > 0 {
		parts = append(parts, b.TagSelection())
	}
	text := strings.Join(parts, ", ")
	if text == "*" {
		text = "all"
	}
	if len(b.Except) > 0 {
		text += " except " + strings.Join(b.Except, ", ")
	}
	return text
}

func (p *program) policyShowCommand() *cli.Command {
	return spec{
		name:    "backup policy show",
		args:    "POLICY",
		summary: "Show the settings of a backup policy",
		text:    "A backup fails unless the directory is on the file system that is shown as its mount.",
		example: "virtlvm backup policy show nightly",
		run: func(c *cli.Context, args []string) error {
			return request(p, c, slow, func(conn *client.Client, ctx context.Context) (api.BackupPolicy, error) {
				all, err := conn.BackupPolicies(ctx)
				if i := slices.IndexFunc(all, func(b api.BackupPolicy) bool { return b.Name == args[0] }); i >= 0 {
					return all[i], nil
				}
				return api.BackupPolicy{}, cmp.Or(err, api.NoBackupPolicy(args[0]))
			}, func(b api.BackupPolicy) error { return p.policy(b, spaceOfPolicies(c)[b.Name]) })
		},
	}.command()
}

func (p *program) policy(b api.BackupPolicy, space policySpace) error {
	compression := "none"
	if b.Compress {
		compression = "zstd"
	}
	bandwidth := unlimited
	if b.Bandwidth > 0 {
		bandwidth = fmt.Sprint(b.Bandwidth, " MiB/s")
	}
	for _, f := range [][2]string{
		{"policy", b.Name},
		{"guests", policyGuests(b)},
		{"directory", b.Dir},
		{"mount", cmp.Or(b.Mount, "any")},
		{"schedule", b.Schedule},
		{"verify", b.Verify},
		{"test", cmp.Or(b.Test, api.Never)},
		{"bandwidth", bandwidth},
		{"compress", compression},
		{"time zone", b.TimeZone},
		{"keep", api.FormatRetention(b.Retention)},
		{"deleted", keptDeleted(b)},
		{"space", space.String()},
		{"parallel", strconv.Itoa(b.Parallel)},
	} {
		p.field(f[0], cell(f[1]))
	}
	if b.CopyTo != "" {
		text := fmt.Sprintf("%s, with a new chain after %d days", b.CopyTo, cmp.Or(b.ChainDays, api.DefaultChainDays))
		if b.CopyBandwidth > 0 {
			text += fmt.Sprint(", at ", b.CopyBandwidth, " MiB/s")
		}
		p.field("copy to", cell(text))
		p.field("test copy", cmp.Or(b.TestRemote, api.Never))
	}
	if b.OperatorBackups > 0 {
		p.field("operators", fmt.Sprint("backups between two scheduled ones: ", b.OperatorBackups))
	}
	if b.Resume != nil {
		p.field("suspended", cell("--resume restores the schedule "+b.Resume.Schedule))
	}
	return nil
}

func (p *program) policyDeleteCommand() *cli.Command {
	return spec{
		name:    "backup policy delete",
		args:    "POLICY",
		summary: "Delete a backup policy",
		text:    "Its backups remain, and one that is in progress is completed. Only root can delete a policy.",
		example: "virtlvm backup policy delete nightly",
		flags:   backgroundFlags(),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindBackupPolicyDelete, api.BackupPolicyDeleteArgs{Name: args[0]})
		},
	}.command()
}
