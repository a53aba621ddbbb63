package command

import (
	"context"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// Explainer is a Kind that says in the user's terms what a plan does. It is asked only for a preview and for a request that
// confirms one, directly after Plan and with its view.
type Explainer interface {
	// Explain changes nothing. It takes identities from plan.Record, on which the command will act. Its warnings are those
	// that the command would give later, and appear only in the preview.
	Explain(ctx context.Context, d *Description, plan Plan) error
}

// Description is what a command loses and changes. A confirmation is bound to all of it but the Detail of each entry, so
// whatever drifts by itself belongs there: free space, the allocation of a disk, ages, and generated names and addresses.
type Description struct {
	Losses  []api.PlannedLoss
	Changes []api.PlannedChange

	plan    Plan
	volumes []api.PlannedVolume // Plan.Volumes as they are shown
}

// Object is something that a command affects.
type Object struct {
	Name string // with its noun, such as "guest vm1"
	ID   string // tells it from a later object with that name; empty for one that the command creates
}

// GuestObject returns the Object of a guest.
func GuestObject(name, uuid string) Object { return Object{Name: "guest " + name, ID: uuid} }

// VolumeObject returns the Object of a volume, "vg/lv".
func VolumeObject(name string, id model.VolumeID) Object {
	return Object{Name: "volume " + name, ID: id.LV}
}

// NewVolumeObject returns the Object of a volume that the command creates.
func NewVolumeObject(name string) Object { return Object{Name: "volume " + name} }

// StateOn returns the api.PropertyState of a guest that runs on a host, or on none.
func StateOn(host string) string {
	if host == "" {
		return "shut off"
	}
	return "running on " + host
}

// Lose adds a loss. The caller may set the Detail of the result, until it adds another.
func (d *Description) Lose(o Object, what string) *api.PlannedLoss {
	d.Losses = append(d.Losses, api.PlannedLoss{Object: o.Name, ID: o.ID, What: what})
	return &d.Losses[len(d.Losses)-1]
}

// Change adds a change, unless the values are equal. An empty value means none. The caller may set the Detail of the result,
// until it adds another.
func (d *Description) Change(o Object, property, from, to string) *api.PlannedChange {
	if from == to {
		return &api.PlannedChange{}
	}
	d.Changes = append(d.Changes, api.PlannedChange{Object: o.Name, ID: o.ID, Property: property, From: from, To: to})
	return &d.Changes[len(d.Changes)-1]
}

// AddVolumeTable adds the moves and deletions in Plan.Volumes. The volumes that are targets have their identities.
func (d *Description) AddVolumeTable() {
	for _, row := range d.plan.Volumes {
		volume := Object{Name: "volume " + row.Volume}
		if filepath.IsAbs(row.Volume) {
			volume.Name = "file " + row.Volume
		}
		if i := slices.IndexFunc(d.plan.Targets, func(t Target) bool { return t.Name == row.Volume }); i >= 0 {
			volume.ID = d.plan.Targets[i].Volume.LV
		}

		switch row.Tier {
		case api.TierStays:
		case api.TierDelete:
			d.Lose(volume, "all its data").Detail = row.Reason
		default:
			d.Change(volume, api.PropertyLocation, "", row.To)
		}
	}
}

// Obstruct shows that a volume of the table stays, because a later step would be refused now. Call it after AddVolumeTable. The
// confirmation still covers the move or the deletion, which takes place if the obstacle has gone by then.
func (d *Description) Obstruct(volume, reason string) {
	for i, row := range d.volumes {
		if row.Volume == volume {
			d.volumes[i] = api.PlannedVolume{Volume: volume, Guest: row.Guest, Tier: api.TierStays, Reason: reason}
		}
	}
	for i, change := range d.Changes {
		if change.Object == "volume "+volume {
			d.Changes[i].Detail = reason
		}
	}
	for i, loss := range d.Losses {
		if loss.Object == "volume "+volume {
			d.Losses[i].Detail = reason
		}
	}
}
