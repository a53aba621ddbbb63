package migrate

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/definition"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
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

// notes tells the administrator where the destination host keeps the state that was replaced, if there is any.
func (a stateAnswer) notes(host string) []string {
	if len(a.Replaced) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("different state that was already on %s is kept there as %s", host, strings.Join(a.Replaced, ", "))}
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
		return refuse.BadRequest("%q is not a command key", key)
	}
	return nil
}

// delivery is one request's view of a guest on the destination.
type delivery struct {
	guest       *domain.Domain
	definitions []*domain.Domain // of all guests on this host
	locations   []gueststate.Location
	receipt     gueststate.Receipt // what the request's migration has delivered so far
	receiptFile string
}

// withDelivery calls handle with exclusive access to the state of a defined guest.
func withDelivery[Answer any](r *stateReceiver, request stateRequest, handle func(delivery) (Answer, error)) (Answer, error) {
	var none Answer
	if err := CheckCommandKey(request.Command); err != nil {
		return none, err
	}

	definitions, err := r.Definitions()
	if err != nil {
		return none, err
	}
	i := slices.IndexFunc(definitions, func(dom *domain.Domain) bool { return dom.Err == nil && dom.UUID == request.UUID })
	if i < 0 {
		return none, refuse.BadRequest("guest %s is not defined", request.UUID)
	}
	guest := definitions[i]

	entry, _ := r.guests.LoadOrStore(request.UUID, &sync.Mutex{})
	mutex := entry.(*sync.Mutex)
	if !mutex.TryLock() {
		return none, refuse.Undetermined("the state of guest %s is still being written", guest.Name)
	}
	defer mutex.Unlock()

	locations := gueststate.Locations(guest, r.Resolver)
	receiptFile := filepath.Join(r.Dirs.Receipts, request.UUID+".json")
	receipt, err := gueststate.ReadReceipt(receiptFile, request.Command)
	if err != nil {
		return none, err
	}
	return handle(delivery{guest: guest, definitions: definitions, locations: locations, receipt: receipt, receiptFile: receiptFile})
}

// receive answers callState.
func (r *stateReceiver) receive(ctx context.Context, _ string, request stateRequest) (stateAnswer, error) {
	return withDelivery(r, request, func(target delivery) (stateAnswer, error) {
		err := r.store(ctx, target, request)
		answer := r.describe(target, request.Command) // a failed attempt may have replaced state too
		if err != nil && !kind.IsTransient(ctx, err) {
			clauses := append([]string{err.Error()}, answer.notes(r.Host)...)
			return answer, refuse.Unsupported("%s", strings.Join(clauses, "; "))
		}
		return answer, err
	})
}

// store writes the items that this migration has not delivered yet, and adds them to the receipt.
func (r *stateReceiver) store(ctx context.Context, target delivery, request stateRequest) error {
	pending := map[string]gueststate.Item{} // by path
	for name, item := range request.Bundle {
		i := slices.IndexFunc(target.locations, func(location gueststate.Location) bool { return location.Name == name })
		if i < 0 || !item.Exists() {
			return fmt.Errorf("the definition of guest %s has no file for %q state", target.guest.Name, name)
		}
		path := target.locations[i].Path
		if other := gueststate.OtherUser(path, request.UUID, target.definitions, r.Resolver); other != "" {
			return fmt.Errorf("guest %s also uses %s", other, path)
		}
		if target.receipt.Digests[name] != item.Digest {
			pending[path] = item
			target.receipt.Digests[name] = item.Digest // the caller shares this map
		}
	}
	if len(pending) == 0 {
		return nil
	}

	if err := r.checkStopped(ctx, target.guest); err != nil {
		return err
	}
	for path, item := range pending {
		if err := gueststate.Restore(r.Resolver.Root+path, item, request.Command); err != nil {
			return err
		}
	}
	// A guest that was started meanwhile may have opened the previous files.
	if err := r.checkStopped(ctx, target.guest); err != nil {
		return err
	}
	return target.receipt.Write(target.receiptFile)
}

// describe reports what the migration with a key has done to the guest's state on this host.
func (r *stateReceiver) describe(target delivery, key string) stateAnswer {
	var answer stateAnswer
	for _, location := range target.locations {
		path := r.Resolver.Root + location.Path
		answer.Replaced = append(answer.Replaced, gueststate.Replaced(path, key)...)
		if r.isUnchanged(target, location) && gueststate.Local(path) {
			answer.Independent = append(answer.Independent, location.Name)
		}
	}
	return answer
}

// checkStopped fails if the guest is running on this host, or has a managed-save image here.
func (r *stateReceiver) checkStopped(ctx context.Context, guest *domain.Domain) error {
	active, err := r.Virt.Active(ctx, guest.UUID)
	if active || guest.Saved {
		return refuse.InUse("guest %s was started before its state arrived; stop it and repeat the command", guest.Name)
	}
	return err
}

// isUnchanged reports whether a location still contains what was delivered.
func (r *stateReceiver) isUnchanged(target delivery, location gueststate.Location) bool {
	digest, delivered := target.receipt.Digests[location.Name]
	if !delivered {
		return false
	}
	item, err := gueststate.Capture(r.Resolver.Root + location.Path)
	return err == nil && item.Digest == digest
}

// withdraw answers callWithdraw. It removes the definition that a failed migration has created, so that
// the guest cannot be started with missing or outdated state. No state is deleted.
func (r *stateReceiver) withdraw(ctx context.Context, _ string, request stateRequest) (api.None, error) {
	return withDelivery(r, request, func(target delivery) (api.None, error) {
		for _, location := range target.locations {
			delivered := target.receipt.Digests[location.Name] != ""
			if delivered && !r.isUnchanged(target, location) {
				return api.None{}, refuse.InUse("the guest has changed its %s state there", location.Name)
			}
		}
		return api.None{}, r.Editor().Edit(ctx, request.Command, definition.Guest{UUID: request.UUID}, definition.Undefine())
	})
}
