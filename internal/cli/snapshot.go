package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) snapshotCommand() *cli.Command {
	return noun("snapshot", "Manage snapshots of guests",
		p.snapshotCreateCommand(), p.snapshotListCommand(), p.snapshotRevertCommand(), p.snapshotDeleteCommand(), p.snapshotRepairCommand())
}

// snapshotName returns the optional NAME. An empty one, as from an unset shell variable, must not select the default.
func snapshotName(c *cli.Context, args []string) (string, error) {
	if len(args) > 1 && args[1] == "" {
		return "", misuse(c, "the snapshot name is empty")
	}
	return optional(args[1:]), nil
}

func (p *program) snapshotCreateCommand() *cli.Command {
	return spec{
		name:    "snapshot create",
		args:    "GUEST [NAME]",
		summary: "Take a snapshot of a running or stopped guest",
		text: "Captures all writable disks at one instant, with the definition, NVRAM and TPM state, but not the memory. No data " +
			"is copied: each disk gets a thin qcow2 overlay. If the guest agent is connected, the file systems are frozen for " +
			"that moment. NAME defaults to the time in UTC. For a full copy of one volume, see `virtlvm volume snapshot`.",
		example: "virtlvm snapshot create web1 before-upgrade",
		flags:   backgroundFlags(valueFlag("description", "Store `TEXT` with the snapshot", "")),
		run: func(c *cli.Context, args []string) error {
			name, err := snapshotName(c, args)
			if err != nil {
				return err
			}
			return p.submit(c, api.KindSnapshotCreate, api.SnapshotCreateArgs{Guest: args[0], Name: name, Description: c.String("description")})
		},
	}.command()
}

func (p *program) snapshotListCommand() *cli.Command {
	return spec{
		name:    "snapshot list",
		args:    "GUEST [NAME]",
		summary: "List the snapshots of a guest",
		text:    "Lists all snapshots, oldest first, or only NAME. The list is read from the shared storage, so the guest need not be defined on any host.",
		example: "virtlvm snapshot list web1",
		run: func(c *cli.Context, args []string) error {
			return requestList(p, c, slow, "snapshots", func(conn *client.Client, ctx context.Context) ([]api.GuestSnapshot, error) {
				all, err := conn.Snapshots(ctx, args[0])
				if err != nil || len(args) == 1 {
					return all, err
				}
				if all = slices.DeleteFunc(all, func(s api.GuestSnapshot) bool { return s.Name != args[1] }); len(all) == 0 {
					err = api.Errorf(api.KindNotFound, "guest %s has no snapshot %q", args[0], args[1])
				}
				return all, err
			}, p.snapshots)
		},
	}.command()
}

func (p *program) snapshots(all []api.GuestSnapshot) error {
	return p.table("NAME|CREATED|STATE|PARENT|CURRENT|DISKS|DESCRIPTION|PROBLEM", collect(all, func(s api.GuestSnapshot) []string {
		state := "shut off"
		if s.Quiesced {
			state = "quiesced"
		} else if s.Running {
			state = "running"
		}
		disks := collect(s.Disks, func(d api.SnapshotDisk) string { return d.Target })
		return []string{s.Name, stamp(s.Created), state, s.Parent, api.YesNo(s.Current), list(disks), s.Description, s.Problem}
	}))
}

func (p *program) submitForSnapshot(kind string) func(*cli.Context, []string) error {
	return func(c *cli.Context, args []string) error {
		name, err := snapshotName(c, args)
		if err != nil {
			return err
		}
		return p.submit(c, kind, api.GuestSnapshotArgs{Guest: args[0], Name: name})
	}
}

func (p *program) snapshotRevertCommand() *cli.Command {
	question := func(_ *cli.Context, args []string) string {
		return fmt.Sprintf("Revert guest %s to %s? Changes that are in no snapshot will be lost.", args[0], cmp.Or(after("snapshot ", optional(args[1:])), "its current snapshot"))
	}
	return p.destructive(question, spec{
		name:    "snapshot revert",
		args:    "GUEST [NAME]",
		summary: "Revert a stopped guest to a snapshot",
		text: "Restores the disks, definition, NVRAM and TPM state of NAME, by default the current snapshot. Changes that are in " +
			"no snapshot are discarded. All snapshots are kept, including newer ones. If no reachable host defines the guest, " +
			"it is defined on this one.",
		example: "virtlvm snapshot revert web1 before-upgrade",
		flags:   backgroundFlags(),
		run:     p.submitForSnapshot(api.KindSnapshotRevert),
	})
}

func (p *program) snapshotDeleteCommand() *cli.Command {
	question := func(_ *cli.Context, args []string) string {
		return fmt.Sprintf("Delete snapshot %s of guest %s? It can then no longer be reverted to.", args[1], args[0])
	}
	return p.destructive(question, spec{
		name:    "snapshot delete",
		args:    "GUEST NAME",
		summary: "Delete a snapshot and merge its layers",
		text:    "The guest can be running. Its disks and its other snapshots keep their content. Repeat the command to finish an interrupted deletion.",
		example: "virtlvm snapshot delete web1 before-upgrade",
		flags:   backgroundFlags(),
		run:     p.submitForSnapshot(api.KindSnapshotDelete),
	})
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
