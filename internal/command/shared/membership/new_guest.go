package membership

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/silence"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/san/lvm"
)

// NewGuest is a guest that a command creates, imports, clones or restores.
//
// The command registers it after its definition, and before its volumes lose their incomplete tag. So no host runs it before that,
// and a command that another host finds complete has also registered it. After a crash in between, the executor continues when it
// returns.
type NewGuest struct {
	deps.Deps
	Name, UUID string
	// Hosts are the allowed hosts of its original. See KeptHosts.
	Hosts []string
}

// Register stores the guest in a record in a VG. It can be repeated. Unless the error is retryable, the guest is not registered.
func (g NewGuest) Register(ctx context.Context, w activation.Owner, vg string) error {
	if !g.Intents().HoldsRecord(w, g.UUID) { // otherwise the command would conflict with its own hold
		w.Guest = g.UUID
	}
	hosts, err := g.keptHosts()
	if err != nil {
		return err
	}
	failure := g.Registry.Register(ctx, w, g.UUID, g.Name, vg, hosts...)
	if failure == nil || kind.IsTransient(ctx, failure) {
		return failure
	}

	isRegistered, err := g.IsRegistered(ctx, vg)
	if err != nil {
		return refuse.Undetermined("%v", err)
	}
	if !isRegistered {
		return failure
	}
	api.Warn(ctx, api.WarnNotUpdated, "", "the other hosts may not have its definition yet (%v)", failure)
	return nil
}

func (g NewGuest) keptHosts() ([]string, error) {
	if len(g.Hosts) == 0 {
		return nil, nil
	}
	definition, err := g.Local().Document(g.Name)
	return KeptHosts(g.Hosts, definition), err
}

// IsRegistered reports whether the guest's record in a VG has passed the commit point of a registration.
func (g NewGuest) IsRegistered(ctx context.Context, vg string) (bool, error) {
	v, err := g.Engine.Lookup(ctx, record.VolumeName(vg, g.UUID))
	if inventory.IsGone(err) {
		return false, nil
	}
	return v.HasTag(model.TagRegistered), err
}

// RegisterIfPossible is Register for a guest whose copied disks are worth more than its registration. It warns of one that stays
// unregistered, and returns only a retryable error. The notes are for the command's result.
func (g NewGuest) RegisterIfPossible(ctx context.Context, w activation.Owner) (notes []api.Text, _ error) {
	dom, err := g.Local().Definition(g.Name, g.UUID)
	if err != nil || dom == nil { // it can have been undefined since a crash
		return nil, err
	}

	vg, err := g.recordVG(ctx, dom)
	if kind.IsTransient(ctx, err) {
		return nil, err
	}
	if err != nil {
		api.Warn(ctx, api.WarnProtection, "", "guest %s %s", g.Name, NotRegistered(g.Host, err.Error()))
		return nil, nil
	}

	err = g.Register(ctx, w, vg)
	if kind.IsTransient(ctx, err) {
		return nil, err
	}
	if err != nil {
		api.Warn(ctx, api.WarnProtection, "", "guest %s %s; correct that, and run %s",
			g.Name, NotRegistered(g.Host, "its record cannot be written ("+api.OneLine(err.Error())+")"),
			api.Advise("virtlvm guest register %s", g.Name))
		return nil, nil
	}
	notes = append(notes, api.Textf("it %s", registered))
	if entry, _ := g.Registry.Lookup(g.UUID); len(g.Hosts) > 0 && len(entry.Rules().Hosts) > 0 {
		hosts := strings.Join(entry.Rules().Hosts, " or ")
		notes = append(notes, api.Textf("it may run only on %s, so that its secrets reach no other host", hosts))
	}
	return notes, nil
}

// recordVG returns the VG of the guest's first exclusive disk. The error says why the guest cannot be registered.
func (g NewGuest) recordVG(ctx context.Context, dom *domain.Domain) (string, error) {
	if other, found := g.Registry.Lookup(g.Name); found && other.UUID != g.UUID {
		return "", refuse.InUse("another guest with that name has been registered meanwhile")
	}
	disks, err := Base{Deps: g.Deps}.ExclusiveDisks(ctx, dom)
	if err != nil {
		return "", err
	}
	if len(disks) == 0 {
		return "", refuse.Unsupported(noExclusiveDisk)
	}
	return disks[0].VG, nil
}

const (
	registered      = "is registered, so every host defines it"
	noExclusiveDisk = "it has no writable disk in a volume group that uses sanlock"
)

// Notes tell, for a plan, whether the guest is registered if these new volumes are its writable disks, and what it does not inherit.
func (g NewGuest) Notes(ctx context.Context, volumes, notInherited []string) ([]string, error) {
	reason, err := g.Obstacle(ctx, volumes)
	if err != nil {
		return nil, err
	}
	notes := []string{"guest " + g.Name + " " + registered}
	if reason != "" {
		notes[0] = "guest " + g.Name + " " + NotRegistered(g.Host, reason)
	}
	if len(notInherited) > 0 {
		notes = append(notes, NotInherited(notInherited))
	}
	return notes, nil
}

// Obstacle returns why the guest cannot be registered if these new volumes are its writable disks, or "".
func (g NewGuest) Obstacle(ctx context.Context, volumes []string) (string, error) {
	groups, err := g.Engine.Groups(ctx)
	if err != nil {
		return "", err
	}
	return obstacle(groups, volumes), nil
}

// CheckRegistrable makes a guest with these new volumes wait for the silent hosts, unless a record will show them its name.
func (g NewGuest) CheckRegistrable(ctx context.Context, volumes []string, silent map[string]error) error {
	if len(silent) == 0 {
		return nil
	}
	obstacle, err := g.Obstacle(ctx, volumes)
	if err != nil || obstacle == "" {
		return err
	}
	return silence.Wait(silent, silence.NameUnrecorded)
}

// obstacle predicts the refusal of recordVG for volumes that do not exist yet, or returns "".
func obstacle(groups []lvm.VG, volumes []string) string {
	lockTypes := map[string]string{}
	for _, group := range groups {
		lockTypes[group.Name] = group.LockType
	}

	reason := noExclusiveDisk
	for _, name := range volumes {
		switch lockTypes[managedlv.VGOf(name)] {
		case model.LockDLM:
			return name + " is locked through dlm"
		case model.LockSanlock:
			reason = ""
		}
	}
	return reason
}

// NotRegistered completes the sentence "guest NAME ..." for a new guest that cannot be registered.
func NotRegistered(host, reason string) string {
	return fmt.Sprintf("is defined only on %s; it is not registered, because %s", host, reason)
}
