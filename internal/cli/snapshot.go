package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) snapshotCommand() *cli.Command {
	return noun("snapshot", "Manage snapshots of guests",
		p.snapshotCreateCommand(), p.snapshotListCommand(), p.snapshotRevertCommand(), p.snapshotDeleteCommand(), p.snapshotRepairCommand())
}

func (p *program) snapshotCreateCommand() *cli.Command {
	job := guestJob{kind: api.KindSnapshotCreate, parallel: parallelCommands}
	job.arguments = func(c *cli.Context, guest string) (any, error) {
		expires, err := ageOption(c, "expires")
		return api.SnapshotCreateArgs{Guest: guest, Name: c.String("name"), Description: c.String("description"), ExpiresIn: expires}, err
	}
	return p.forGuests(spec{
		name:        "snapshot create",
		destination: "name",
		trailing:    "[NAME]",
		summary:     "Take snapshots of running or stopped guests",
		text: "Captures all writable disks at one instant, with the definition, NVRAM and TPM state, but not the memory. No data " +
			"is copied: each disk gets a thin qcow2 overlay. If the guest agent is connected, the file systems are frozen for " +
			"that moment. For a full copy of one volume, see `virtlvm volume snapshot`.\n\n" +
			"Of several arguments, the last is the NAME, unless you specify --name. Each guest is captured at an instant of its own.",
		example: "virtlvm snapshot create web1 before-upgrade",
		flags: backgroundFlags(
			valueFlag("name", "`NAME` of the snapshot", "the time in UTC"),
			valueFlag("description", "Store `TEXT` with the snapshot", ""),
			valueFlag("expires", "Delete the snapshot when it has reached `AGE`, such as 7d", "never"),
		),
		prepare: warnOfGuestAsName,
	}, job)
}

// warnOfGuestAsName points out that `snapshot create web1 web2` takes one snapshot, as it always has.
func warnOfGuestAsName(c *cli.Context) error {
	name := c.String("name")
	if c.NArg() != 2 || c.Args().Get(1) != name {
		return nil
	}
	var filter api.GuestFilter
	if !isPattern(name) {
		filter.Guest = name
	}
	//nolint:errcheck // it only serves the warning
	directory, _ := askCluster(c, func(d *client.Client, ctx context.Context) (api.GuestDirectory, error) {
		return d.DirectoryOf(ctx, filter)
	})
	isMeant := func(g api.GuestEntry) bool { return g.Name == name || (isPattern(name) && matchesName(name, g.Name)) }
	if slices.ContainsFunc(directory.Guests, isMeant) {
		warn(c, name+" is taken as the name of the snapshot; for a snapshot of both guests, add --name")
	}
	return nil
}

func (p *program) snapshotListCommand() *cli.Command {
	return spec{
		name:    "snapshot list",
		args:    "[GUEST] [SNAPSHOT]",
		summary: "List the snapshots of all guests, or of one",
		text: "Lists the snapshots, oldest first, or only SNAPSHOT. The list is read from the shared storage, so a guest need not be " +
			"defined on any host.",
		example: "virtlvm snapshot list web1",
		flags:   []cli.Flag{tagFilterFlag("List only"), valueFlag("older-than", "List only the snapshots that are older than `AGE`", "")},
		run:     p.listSnapshots,
	}.command()
}

func (p *program) listSnapshots(c *cli.Context, args []string) error {
	if slices.Contains(args, "") {
		return misuse(c, "GUEST and SNAPSHOT must not be empty")
	}
	isSelected, err := snapshotFilter(c)
	if err != nil {
		return err
	}
	return requestList(p, c, slow, "snapshots", func(conn *client.Client, ctx context.Context) ([]api.GuestSnapshot, error) {
		all, err := conn.Snapshots(ctx, optional(args))
		if err != nil {
			return nil, err
		}
		if len(args) == 2 {
			all = slices.DeleteFunc(all, func(s api.GuestSnapshot) bool { return s.Name != args[1] })
			if len(all) == 0 {
				return nil, api.Errorf(api.KindNotFound, "guest %s has no snapshot %q", args[0], args[1])
			}
		}
		return slices.DeleteFunc(all, func(s api.GuestSnapshot) bool { return !isSelected(s) }), nil
	}, func(all []api.GuestSnapshot) error { return p.snapshots(all, len(args) == 0) })
}

// snapshotFilter reads --tag and --older-than. An unreadable record has no time, and so is listed at any age.
func snapshotFilter(c *cli.Context) (func(api.GuestSnapshot) bool, error) {
	seconds, err := ageOption(c, "older-than")
	if err != nil {
		return nil, err
	}
	isOld := func(s api.GuestSnapshot) bool {
		return seconds == 0 || time.Since(s.Created) > time.Duration(seconds)*time.Second
	}
	tags := listOption(c, "tag")
	if len(tags) == 0 {
		return isOld, nil
	}

	cluster, err := askCluster(c, (*client.Client).ClusterGuests)
	if err != nil {
		return nil, err
	}
	warnOfMissingGuests(c, slices.Concat(cluster.Unreachable, cluster.Down))
	return func(s api.GuestSnapshot) bool {
		return isOld(s) && slices.ContainsFunc(cluster.Guests, func(g api.ClusterGuest) bool {
			isItsGuest := g.UUID == s.UUID || (s.UUID == "" && g.Name == s.Guest) // release 0.6.0 states no UUID
			return isItsGuest && hasAllTags(g.Tags, tags)
		})
	}, nil
}

func (p *program) snapshots(all []api.GuestSnapshot, withGuests bool) error {
	headings := "NAME|CREATED|STATE?|PARENT?|CURRENT|DISKS??|DESCRIPTION|PROBLEM"
	if withGuests {
		headings = "GUEST|" + headings
	}
	anyExpires := slices.ContainsFunc(all, func(s api.GuestSnapshot) bool { return !s.Expires.IsZero() })
	if anyExpires {
		headings += "|EXPIRES"
	}
	return p.table(headings, collect(all, func(s api.GuestSnapshot) []string {
		state := "shut off"
		if s.Quiesced {
			state = "quiesced"
		} else if s.Running {
			state = "running"
		}
		disks := collect(s.Disks, func(d api.SnapshotDisk) string { return d.Target })
		row := []string{s.Name, stamp(s.Created), state, s.Parent, api.YesNo(s.Current), list(disks), s.Description, s.Problem}
		if anyExpires {
			row = append(row, stamp(s.Expires))
		}
		if withGuests {
			return append([]string{s.Guest}, row...)
		}
		return row
	}))
}

func (p *program) snapshotRevertCommand() *cli.Command {
	job := guestJob{parallel: parallelCopies, configure: configureRevert}
	job.question = func(c *cli.Context, guests string) string {
		if c.String("keep-as") != "" {
			return fmt.Sprintf("Revert %s?", guests)
		}
		return fmt.Sprintf("Revert %s? Changes that are in no snapshot will be lost, unless you add --keep-as NAME.", guests)
	}
	return p.forGuests(spec{
		name:        "snapshot revert",
		destination: "name",
		trailing:    "[SNAPSHOT]",
		summary:     "Revert guests to a snapshot",
		text: "Restores the disks, definition, NVRAM and TPM state of SNAPSHOT, by default the current one. Changes that are in " +
			"no snapshot are discarded. All snapshots are kept, including newer ones. If no reachable host defines the guest, " +
			"it is defined on this one.\n\n" +
			"A running guest is refused without --start or --force. With --start, it is also started again if the revert fails. " +
			"Of several arguments, the last is the SNAPSHOT, unless you specify --name.",
		example: "virtlvm snapshot revert web1 before-upgrade --start",
		flags: backgroundFlags(
			valueFlag("name", "The `SNAPSHOT`, in place of the last argument", "the current one"),
			valueFlag("keep-as", "First keep the present state as the snapshot `NAME`", ""),
			boolFlag("start", "Shut down a running guest first, and start the guest afterwards"),
			boolFlag("force", "Power off a running guest first"),
			shutdownTimeoutFlag(),
		),
	}, job)
}

// configureRevert selects snapshot.rollback if an option asks for more than the revert.
func configureRevert(c *cli.Context, job *guestJob) error {
	timeout, err := shutdownTimeout(c)
	if err != nil {
		return err
	}
	if c.IsSet("keep-as") && c.String("keep-as") == "" {
		return misuse(c, "--keep-as must not be empty")
	}
	if c.Bool("start") {
		warnOfTimeout(c)
	}

	needsSteps := c.IsSet("keep-as") || c.Bool("start") || c.Bool("force")
	if !needsSteps {
		job.kind = api.KindSnapshotRevert
		job.arguments = func(c *cli.Context, guest string) (any, error) {
			return api.GuestSnapshotArgs{Guest: guest, Name: c.String("name")}, nil
		}
		return nil
	}
	job.kind = api.KindSnapshotRollback
	job.arguments = func(c *cli.Context, guest string) (any, error) {
		return api.RollbackArgs{
			Guest: guest, Name: c.String("name"), KeepAs: c.String("keep-as"), Start: c.Bool("start"), Force: c.Bool("force"), Timeout: timeout,
		}, nil
	}
	return nil
}

// unlessSnapshotExists is a guestJob.needlessIfMissing. A list that cannot be read proves nothing.
func unlessSnapshotExists(c *cli.Context, conn *client.Client, guest string) string {
	name := c.String("name")
	snapshots, err := limited(c, slow, func(ctx context.Context) ([]api.GuestSnapshot, error) { return conn.Snapshots(ctx, guest) })
	if err != nil || slices.ContainsFunc(snapshots, func(s api.GuestSnapshot) bool { return s.Name == name }) {
		return ""
	}
	return fmt.Sprintf("it has no snapshot %q", name)
}

func (p *program) snapshotDeleteCommand() *cli.Command {
	job := guestJob{kind: api.KindSnapshotDelete, parallel: parallelCopies, configure: configureDeletion}
	job.question = func(c *cli.Context, guests string) string {
		if c.IsSet("older-than") {
			return fmt.Sprintf("Delete the snapshots of %s that are older than %s?", guests, c.String("older-than"))
		}
		return fmt.Sprintf("Delete snapshot %s of %s? It can then no longer be reverted to.", c.String("name"), guests)
	}
	return p.forGuests(spec{
		name:        "snapshot delete",
		destination: "name",
		replacedBy:  "older-than",
		trailing:    "SNAPSHOT",
		summary:     "Delete a snapshot and merge its layers",
		text: "The guest can be running. Its disks and its other snapshots keep their content. Repeat the command to finish an " +
			"interrupted deletion.\n\n" +
			"With --older-than, all arguments are guests. An old snapshot stays, with a warning, if it expires later, or contains " +
			"a disk that the guest no longer has.",
		example: "virtlvm snapshot delete web1 before-upgrade",
		flags: backgroundFlags(
			valueFlag("name", "The `SNAPSHOT`, in place of the last argument", ""),
			valueFlag("older-than", "Delete all snapshots that are older than `AGE`, such as 7d, in place of SNAPSHOT", ""),
		),
	}, job)
}

// configureDeletion selects snapshot.prune for --older-than.
func configureDeletion(c *cli.Context, job *guestJob) error {
	seconds, err := ageOption(c, "older-than")
	if err != nil {
		return err
	}
	if seconds == 0 {
		job.needlessIfMissing = unlessSnapshotExists
		job.arguments = func(c *cli.Context, guest string) (any, error) {
			return api.SnapshotDeleteArgs{Guest: guest, Name: c.String("name")}, nil
		}
		return nil
	}
	job.kind = api.KindSnapshotPrune
	job.selected = checkAllAreGuests
	job.arguments = func(_ *cli.Context, guest string) (any, error) {
		return api.SnapshotPruneArgs{Guest: guest, OlderThan: seconds}, nil
	}
	return nil
}

// checkAllAreGuests is a guestJob.selected. It refuses `GUEST SNAPSHOT --older-than AGE`, which would delete the other snapshots too.
func checkAllAreGuests(c *cli.Context, guests []api.ClusterGuest) error {
	for _, argument := range c.Args().Slice() {
		isMeant := func(g api.ClusterGuest) bool { return g.Name == argument || g.UUID == argument }
		if !isPattern(argument) && !slices.ContainsFunc(guests, isMeant) {
			return misuse(c, "%s is no guest, and --older-than takes no snapshot, so nothing was deleted", argument)
		}
	}
	return nil
}

func (p *program) snapshotRepairCommand() *cli.Command {
	return spec{
		name:    "snapshot repair",
		args:    "GUEST",
		summary: "Update a guest's definitions after a host failure",
		text: "Completes or undoes a `snapshot create` or `snapshot revert` whose host failed, and points the definitions on all " +
			"hosts at the guest's current layers. If no reachable host defines the guest, it is defined on this one as in its " +
			"current snapshot, but with the latest content of its disks.",
		example: "virtlvm snapshot repair web1",
		flags:   backgroundFlags(),
		run: func(c *cli.Context, args []string) error {
			return p.submit(c, api.KindSnapshotRepair, api.SnapshotRepairArgs{Guest: args[0]})
		},
	}.command()
}
