// Package membership contains what the commands that change the registration of a guest share.
package membership

import (
	"context"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/loss"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

// Base is embedded by the commands that change a guest's registration. Each does its work in Finish, which can be repeated.
type Base struct{ deps.Deps }

// Plan is the stored plan of these commands.
type Plan struct {
	Guest string `json:"guest"`
	UUID  string `json:"uuid"`
	// Record is the volume of the guest's record. It is empty for a command that needs no registration.
	Record string `json:"record"`
	// Disks are the volumes that guest.register holds. There are none if the guest is registered already.
	Disks []string `json:"disks,omitempty"`
	// Stranded is set by guest.unregister if the record's VG was not found.
	Stranded bool `json:"stranded,omitempty"`
	// Lost is set if guest.register replaces a lost record.
	Lost loss.Loss `json:"lost,omitzero"`
	// Switches is set by guest.resolve if the chosen definition decides between the images of a disk.
	Switches bool `json:"switches,omitempty"`
	// Keep is the host whose definition guest.resolve keeps, or "" for the stored definition.
	Keep string `json:"keep,omitempty"`
	// Policy is the policy that ha.enable stores, or that guest.register gives back.
	Policy *registration.Policy `json:"policy,omitempty"`
	// Rules are the placement rules that guest.register gives back.
	Rules api.PlacementRules `json:"rules,omitzero"`
	// State lists what guest.reset-state discards, by gueststate.Location.Name.
	State []string `json:"state,omitempty"`
	// Note is appended to the result of guest.resolve. Each of its clauses begins with a semicolon.
	Note string `json:"note,omitempty"`
}

// Run is one call of the work of these commands.
type Run = kind.Run[Plan]

// PlanFor returns the plan of a command for a registered guest.
func PlanFor(entry registration.Entry) Plan {
	return Plan{Guest: entry.Name, UUID: entry.UUID, Record: entry.Volume.Name()}
}

// CommandPlan returns a command.Plan that stores p, and has the guest as its target.
func (p Plan) CommandPlan() command.Plan {
	return command.Plan{Targets: []command.Target{command.GuestTarget(p.UUID, p.Guest)}, Record: p}
}

// RecordVG returns the VG of the guest's record.
func (p Plan) RecordVG() string {
	vg, _, _ := strings.Cut(p.Record, "/")
	return vg
}

// FindRegistered returns a registered guest, whose record may be unreadable. For any other guest, the error is of kind not-found.
func (k Base) FindRegistered(ctx context.Context, guest string) (registration.Entry, error) {
	k.Registry.RescanFor(ctx, guest)
	if entry, found := k.Registry.Lookup(guest); found {
		return entry, nil
	}

	// A damaged record may have lost the name, so try the UUID of the local definition.
	if dom, _, err := k.Local().Find(guest); err == nil {
		if entry, found := k.Registry.Lookup(dom.UUID); found {
			entry.Name = dom.Name
			return entry, nil
		}
	}
	return registration.Entry{}, api.Errorf(api.KindNotFound, "guest %s is not registered; check the name with %s, or run %s",
		guest, api.Advise("virtlvm list"), api.Advise("virtlvm guest register %s", guest))
}

// FindReadable returns a registered guest whose record has been read, so that the entry's Guest is not nil.
func (k Base) FindReadable(ctx context.Context, guest string) (registration.Entry, error) {
	entry, err := k.FindRegistered(ctx, guest)
	if err != nil {
		return registration.Entry{}, err
	}
	if entry.Err != nil {
		return registration.Entry{}, entry.Err
	}
	if entry.Guest == nil {
		return registration.Entry{}, notReadYet(guest)
	}
	return entry, nil
}

func notReadYet(guest string) error {
	return refuse.Undetermined("the record of guest %s has not been read yet; see %s", guest, api.Advise("virtlvm status"))
}

// RecordHolder returns the host that has locked the record of a guest, which is the only one that can change it, or "".
func (k Base) RecordHolder(ctx context.Context, guest string) string {
	entry, found := k.Registry.Lookup(guest)
	if !found {
		return ""
	}
	return k.Locking().HolderOf(ctx, entry.Volume.Name())
}

// ExclusiveDisks returns the volumes that only one host at a time can write for a guest. It refuses a guest with a
// writable disk under dlm.
func (k Base) ExclusiveDisks(ctx context.Context, dom *domain.Domain) ([]model.Volume, error) {
	var exclusive []model.Volume
	for _, disk := range dom.Disks {
		if disk.Role != model.RoleWritable {
			continue
		}
		volume, managed, err := k.GuestDisks().VolumeOf(ctx, dom, disk)
		if err != nil {
			return nil, err
		}
		if !managed {
			continue
		}

		switch volume.LockType {
		case model.LockDLM:
			return nil, refuse.Unsupported("%s is locked through dlm, where fencing and restarts belong to the cluster stack; "+
				"manage the guest with Pacemaker "+
				"(see 'Use dlm and Pacemaker' in /usr/share/doc/virtlvm/how-to/manage-locks.md)", volume.Name())
		case model.LockSanlock:
			exclusive = append(exclusive, volume)
		}
	}
	return exclusive, nil
}

// Goal reports whether a guest's registration shows the effect of a command. The entry is zero if the guest is
// not registered. Otherwise its record has been read, and its Guest is not nil.
type Goal func(entry registration.Entry) bool

// Evidence is the kind.Type.Evidence of a command that JudgeByRecord judges.
func Evidence[A any](A) string { return api.Advise("virtlvm list").String() }

// JudgeByRecord judges a command whose executor is lost by the record, which is the same on every host.
func (k Base) JudgeByRecord(ctx context.Context, r *Run, reached Goal) error {
	// A missing registration proves nothing unless the record's VG can be read.
	volume, err := k.Engine.Lookup(ctx, r.Plan.Record)
	if err != nil && !inventory.IsGone(err) {
		return err
	}
	entry, findErr := k.FindRegistered(ctx, r.Plan.UUID)
	if entry.Err != nil {
		return entry.Err
	}
	isRegistered := findErr == nil || volume.HasTag(model.TagRegistered)
	if isRegistered && entry.Guest == nil {
		return notReadYet(r.Plan.Guest)
	}

	if reached(entry) {
		return kind.Done("the record of guest %s was updated before %s became unavailable", r.Plan.Guest, r.Executor)
	}
	return kind.Failed("%s became unavailable before it had updated the record of guest %s; repeat the command", r.Executor, r.Plan.Guest)
}

// Result is the kind.Type.Result of these commands.
func Result(_ context.Context, r *Run) any {
	return api.RegisterResult{Guest: r.Plan.Guest, UUID: r.Plan.UUID, Registered: r.Kind != api.KindGuestUnregister}
}
