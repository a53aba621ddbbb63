package migrate

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/gueststate"
)

// stateRequest is the request of callState and, without a bundle, of callWithdraw.
// It contains no paths: the destination takes them from its own definition of the guest.
type stateRequest struct {
	UUID    string            `json:"uuid"`
	Command string            `json:"command"` // key of the migration
	Bundle  gueststate.Bundle `json:"bundle,omitempty"`
}

// stateAnswer confirms that the destination has stored and verified the whole bundle.
type stateAnswer struct {
	// Independent names the items that the destination has unchanged on a local file system, so that the source
	// may delete its copy.
	Independent []string `json:"independent,omitempty"`
	// Replaced lists the paths to which different state has been moved.
	Replaced []string `json:"replaced,omitempty"`
}

// stateReceiver is the destination's side of a state transfer.
type stateReceiver struct {
	deps.Deps
	guests sync.Map // UUID to *sync.Mutex; a repeated request can overtake one that has timed out
}

var commandKey = regexp.MustCompile(`^[\w.-]{1,90}$`)

// CheckCommandKey validates a key that a peer has sent, which becomes part of file names.
func CheckCommandKey(key string) error {
	if !commandKey.MatchString(key) {
		return deps.BadRequest("%q is not a command key", key)
	}
	return nil
}

// delivery is one request's view of a guest on the destination.
type delivery struct {
	guest       *domain.Domain
	all         []*domain.Domain
	locations   []gueststate.Location
	receipt     gueststate.Receipt
	receiptFile string
}

// with calls do with exclusive access to the state of a defined guest.
func (r *stateReceiver) with(q stateRequest, do func(delivery) error) (err error) {
	if err := CheckCommandKey(q.Command); err != nil {
		return err
	}
	var d delivery
	if d.all, err = r.Definitions(); err != nil {
		return err
	}
	i := slices.IndexFunc(d.all, func(g *domain.Domain) bool { return g.Err == nil && g.UUID == q.UUID })
	if i < 0 {
		return deps.BadRequest("guest %s is not defined", q.UUID)
	}
	entry, _ := r.guests.LoadOrStore(q.UUID, &sync.Mutex{})
	mu := entry.(*sync.Mutex)
	if !mu.TryLock() {
		return deps.Undetermined("the state of guest %s is still being written", d.all[i].Name)
	}
	defer mu.Unlock()
	d.guest, d.locations = d.all[i], gueststate.Locations(d.all[i], r.Resolver)
	d.receiptFile = filepath.Join(r.Dirs.Receipts, q.UUID+".json")
	if d.receipt, err = gueststate.ReadReceipt(d.receiptFile, q.Command); err != nil {
		return err
	}
	return do(d)
}

// receive answers callState.
func (r *stateReceiver) receive(ctx context.Context, _ string, q stateRequest) (a stateAnswer, err error) {
	err = r.with(q, func(d delivery) error {
		err := r.store(ctx, d, q)
		for _, l := range d.locations {
			path := r.Resolver.Root + l.Path
			a.Replaced = append(a.Replaced, gueststate.Replaced(path, q.Command)...)
			if r.unchanged(d, l) && gueststate.Local(path) {
				a.Independent = append(a.Independent, l.Name)
			}
		}
		if err != nil && !deps.Retryable(ctx, err) {
			return deps.Unsupported("%v%s", err, a.note(r.Host))
		}
		return err
	})
	return a, err
}

// store writes the items that this migration has not delivered yet.
func (r *stateReceiver) store(ctx context.Context, d delivery, q stateRequest) error {
	pending := map[string]gueststate.Item{}
	for name, item := range q.Bundle {
		i := slices.IndexFunc(d.locations, func(l gueststate.Location) bool { return l.Name == name })
		if i < 0 || !item.Exists() {
			return fmt.Errorf("the definition of guest %s has no file for %q state", d.guest.Name, name)
		}
		path := d.locations[i].Path
		if other := gueststate.OtherUser(path, q.UUID, d.all, r.Resolver); other != "" {
			return fmt.Errorf("guest %s also uses %s", other, path)
		}
		if d.receipt.Digests[name] != item.Digest {
			pending[path], d.receipt.Digests[name] = item, item.Digest
		}
	}
	if len(pending) == 0 {
		return nil
	}
	if err := r.stopped(ctx, d.guest); err != nil {
		return err
	}
	for path, item := range pending {
		if err := gueststate.Restore(r.Resolver.Root+path, item, q.Command); err != nil {
			return err
		}
	}
	if err := r.stopped(ctx, d.guest); err != nil { // it may have opened the previous files
		return err
	}
	return d.receipt.Write(d.receiptFile)
}

func (r *stateReceiver) stopped(ctx context.Context, guest *domain.Domain) error {
	active, err := r.Virt.Active(ctx, guest.UUID)
	if active || guest.Saved {
		return deps.InUse("guest %s was started before its state arrived; stop it and repeat the command", guest.Name)
	}
	return err
}

// unchanged reports whether a location still contains what was delivered.
func (r *stateReceiver) unchanged(d delivery, l gueststate.Location) bool {
	digest, delivered := d.receipt.Digests[l.Name]
	if !delivered {
		return false
	}
	item, err := gueststate.Capture(r.Resolver.Root + l.Path)
	return err == nil && item.Digest == digest
}

// withdraw answers callWithdraw. It removes the definition that a failed migration has created, so that
// the guest cannot be started with missing or outdated state. No state is deleted.
func (r *stateReceiver) withdraw(ctx context.Context, _ string, q stateRequest) (struct{}, error) {
	return struct{}{}, r.with(q, func(d delivery) error {
		for _, l := range d.locations {
			if d.receipt.Digests[l.Name] != "" && !r.unchanged(d, l) {
				return deps.InUse("the guest has changed its %s state there", l.Name)
			}
		}
		return r.Virt.Undefine(ctx, q.UUID)
	})
}
