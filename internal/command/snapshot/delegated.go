package snapshot

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/disk/chain"
)

// delegatedCommands lists the keys of the delegates' commands that matter: those that have created a snapshot, the pending one, and
// the latest one. It is a section of its own, because release 0.5.0 refuses a tree with a new field.
type delegatedCommands struct {
	Version int      `json:"version"`
	Keys    []string `json:"keys"`
}

var delegatedSection = record.Section[delegatedCommands]{
	Document: model.SectionDelegated, What: "list of the snapshots of delegates",
	New: func(record.Record) *delegatedCommands {
		return &delegatedCommands{Version: model.SectionDelegated.Version}
	},
	Empty: func(d *delegatedCommands) bool { return len(d.Keys) == 0 },
}

// isDelegated reports whether a delegate has created a snapshot.
func (s *subject) isDelegated(snap *chain.Snapshot) bool {
	return slices.Contains(s.delegated, snap.Command)
}

// latestCommand returns the key of the last create or revert, or "".
func (s *subject) latestCommand() string {
	if len(s.Commands) == 0 {
		return ""
	}
	return s.Commands[len(s.Commands)-1]
}

// wasRevertedByDelegate reports whether the last create or revert was the revert of a delegate.
func (s *subject) wasRevertedByDelegate() bool {
	latest := s.latestCommand()
	return slices.Contains(s.delegated, latest) && !s.hasSnapshotBy(latest)
}

func (s *subject) hasSnapshotBy(key string) bool {
	return slices.ContainsFunc(s.Snapshots, func(snap chain.Snapshot) bool { return snap.Command == key })
}

// putDelegated brings the list up to date, for the write that stores the tree.
func (s *subject) putDelegated() error {
	keys := slices.Clone(s.delegated)
	if s.byDelegate && s.hasPending(s.work.Key) && !slices.Contains(keys, s.work.Key) {
		keys = append(keys, s.work.Key)
	}
	keys = slices.DeleteFunc(keys, func(key string) bool {
		isLatest := key == s.latestCommand() && len(s.Snapshots) > 0
		return !isLatest && !s.hasPending(key) && !s.hasSnapshotBy(key)
	})
	if slices.Equal(keys, s.delegated) {
		return nil
	}

	s.delegated = keys
	return delegatedSection.Put(s.record, &delegatedCommands{Version: model.SectionDelegated.Version, Keys: keys})
}

// checkDelegate refuses what the grants of a delegate do not allow for the snapshot with a name. Start calls it again under the lock
// of the record, which excludes a change of the tags.
func (k base) checkDelegate(ctx context.Context, guest *subject, op chain.Operation, name string) error {
	delegate, isDelegated := command.DelegateOf(ctx)
	if !isDelegated {
		return nil
	}
	defined, err := k.Local().Definition(guest.Guest, guest.UUID)
	if err != nil {
		return err
	}
	now := lookup.Copy{Name: guest.Guest, UUID: guest.UUID}
	if defined != nil {
		now.Tags = defined.Tags
	}
	rights, err := deps.GuardOf(k.Deps).Judge(ctx, delegate, now, api.RoleOperator)
	if err != nil {
		return err
	}

	if op == chain.Create {
		return guest.checkAllowance(rights.MaxSnapshots)
	}
	if snap := guest.Find(name); op == chain.Delete && snap != nil {
		return guest.checkDeletable(snap)
	}
	return nil
}

// checkDeletable refuses a snapshot that delegates may not delete.
func (s *subject) checkDeletable(snap *chain.Snapshot) error {
	const denial = "only root or a member of the group virtlvm may delete snapshot %q of guest %s, because %s"
	if !s.isDelegated(snap) {
		return access.Denied(denial, snap.Name, s.Guest, "it is an administrator's")
	}
	if s.hasFormerDisk(snap) {
		return access.Denied(denial, snap.Name, s.Guest, "it contains a disk that has since been detached or replaced")
	}
	return nil
}

// checkAllowance refuses a further snapshot if delegates have the most that they may keep. It counts those that they could delete.
func (s *subject) checkAllowance(most int) error {
	var names []string
	for i := range s.Snapshots {
		if s.checkDeletable(&s.Snapshots[i]) == nil {
			names = append(names, s.Snapshots[i].Name)
		}
	}
	switch {
	case len(names) < most:
		return nil
	case most == 0:
		return access.Denied("your grants allow no snapshot of guest %s; see %s", s.Guest, api.Advise("virtlvm access list"))
	}
	return access.Denied("delegates have reached their limit of %d on the snapshots of guest %s; delete one of these first: %s",
		most, s.Guest, strings.Join(names, ", "))
}
