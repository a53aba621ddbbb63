package snapshot

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/disk/chain"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// subject is the guest that a command works on, with its snapshots. The embedded tree has its name in the field Guest.
type subject struct {
	*chain.Tree
	dom      *domain.Domain // the running guest, or else its definition on this host, or nil
	running  bool
	current  lookup.Guest // what the cluster knows about the guest; set by find and open
	outdated string       // a volume in dom that is no longer the guest's current layer
	vg       string       // the VG of the record
	stored   bool         // the record exists

	delegated  []string // see delegatedCommands
	byDelegate bool     // a delegate has submitted the command; set by find and open

	expiries  record.Expiries          // as they were read
	newExpiry map[string]record.Expiry // that of the snapshot being created, by its command

	// Set by lock.
	record *record.Writer
	work   activation.Owner
}

// snapshot returns the snapshot with a name, or an error for the user.
func (s *subject) snapshot(name string) (*chain.Snapshot, error) {
	if found := s.Find(name); found != nil {
		return found, nil
	}
	return nil, api.Errorf(api.KindNotFound, "guest %s has no snapshot %q; see %s",
		s.Guest, name, api.Advise("virtlvm snapshot list %s", s.Guest))
}

// targets returns what a command reserves against other commands: the guest and its active layers.
func (s *subject) targets() []command.Target {
	all := []command.Target{command.GuestTarget(s.UUID, s.Guest)}
	for _, top := range s.Active {
		all = append(all, command.Target{Volume: s.Layers[top].ID, Name: s.Layers[top].Volume})
	}
	return all
}

// hasPending reports whether the record contains an unfinished operation of the command with a key.
func (s *subject) hasPending(key string) bool {
	return s.Pending != nil && s.Pending.Command == key
}

// hasCompleted reports whether the create or revert with a key has taken effect.
func (s *subject) hasCompleted(key string) bool {
	return slices.Contains(s.Commands, key)
}

// hasCurrentDefinition reports whether this host defines or runs the guest with its current layers.
func (s *subject) hasCurrentDefinition() bool {
	return s.dom != nil && s.outdated == ""
}

// hasOpen reports whether the guest runs on this host and its QEMU has an image open.
func (s *subject) hasOpen(path string) bool {
	return s.running && s.dom.HasImage(path)
}

// checkNoDeletion refuses a guest with an unfinished deletion, which only a deletion can resume.
func (s *subject) checkNoDeletion() error {
	pending := s.Pending
	if pending == nil || pending.Op != chain.Delete {
		return nil
	}
	return refuse.InUse("command %s on %s has not finished deleting snapshot %q of guest %s; wait for it, or repeat %s",
		pending.Command, pending.Host, pending.Snapshot, s.Guest, api.Advise("virtlvm snapshot delete %s %s", s.Guest, pending.Snapshot))
}

// checkDestroyable refuses to discard or merge layers unless this host knows the guest's current disks.
func (s *subject) checkDestroyable() error {
	if s.Pending != nil { // the definitions differ until the operation is completed or undone
		return nil
	}
	if err := s.current.CheckCertain(); err != nil {
		return err
	}
	return s.current.CheckCurrent()
}

// find returns a guest that this host can work on. It changes nothing.
func (k base) find(ctx context.Context, name string) (*subject, error) {
	guest, err := k.resolve(ctx, name, k.load)
	if err != nil {
		return nil, err
	}
	return guest, k.observe(ctx, guest)
}

// open returns a guest that this host can work on, with its record locked for the command with a key. It first completes or
// undoes an interrupted create or revert, so only a deletion can still be pending.
func (k base) open(ctx context.Context, key, name string) (*subject, error) {
	guest, err := k.resolve(ctx, name, k.identify)
	if err != nil {
		return nil, err
	}
	if err := k.lockWith(ctx, k.Records().Await, key, guest); err != nil {
		return nil, err
	}
	changed, err := k.hasChanged(ctx, guest)
	if err != nil {
		return nil, err
	}
	if changed { // by the previous holder of the lock
		guest, err = k.resolve(ctx, name, k.identify)
		if err != nil {
			return nil, err
		}
		if err := k.lock(ctx, key, guest); err != nil {
			return nil, err
		}
	}
	if guest.Pending == nil || guest.Pending.Op == chain.Delete {
		return guest, k.observe(ctx, guest)
	}

	// That can change the definition and acquires layers, so start again afterwards.
	if _, err := k.completeOrUndo(ctx, guest); err != nil {
		return nil, err
	}
	if err := k.releaseHolds(ctx, key); err != nil {
		return nil, err
	}
	return k.open(ctx, key, name)
}

// reader reads a guest by name. It is base.load or base.identify.
type reader func(ctx context.Context, name string) (*subject, error)

// resolve reads a guest, which no host need define. It refuses one that runs on another host or has a managed-save
// image.
func (k base) resolve(ctx context.Context, name string, read reader) (*subject, error) {
	current, err := k.lookUpHere(ctx, name)
	if err != nil && api.KindOf(err) != api.KindNotFound {
		return nil, err
	}

	guest, err := read(ctx, name)
	if err != nil {
		return nil, err
	}
	if current.UUID != guest.UUID { // only the record has this name
		current, err = k.Lookup().Identify(ctx, lookup.Query{Name: guest.Guest, UUID: guest.UUID})
		if err != nil && api.KindOf(err) != api.KindNotFound {
			return nil, err
		}
	}
	guest.current = current
	_, guest.byDelegate = command.DelegateOf(ctx)

	if err := current.CheckHere(); err != nil {
		return nil, err
	}
	if err := current.CheckNotSaved(); err != nil {
		return nil, err
	}
	return guest, nil
}

// lookUpHere asks the cluster for a guest, and fails if this host cannot work on it. With an error, it returns whatever
// the lookup has found.
func (k base) lookUpHere(ctx context.Context, name string) (lookup.Guest, error) {
	current, err := k.Lookup().Resolve(ctx, name)
	if err != nil {
		return current, err
	}
	return current, current.CheckHere()
}

// writable returns the disks whose changes belong to the guest alone.
func writable(dom *domain.Domain) []domain.Disk {
	var disks []domain.Disk
	for _, disk := range dom.Disks {
		if disk.Drive() && disk.Role == model.RoleWritable && !disk.Transient {
			disks = append(disks, disk)
		}
	}
	return disks
}
