// Package chain models the snapshots of a guest and the tree of images that stores them. It performs no I/O.
package chain

import (
	"encoding/json"
	"maps"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/libvirt/gueststate"
)

// Tree is the snapshot record of one guest. Layers are identified by their paths, such as /dev/VG/LV.
type Tree struct {
	Guest  string           `json:"guest"`
	UUID   string           `json:"uuid"`
	Layers map[string]Layer `json:"layers"`
	// Active maps disk targets to the layers that the guest writes. Any other leaf that no snapshot refers to is a
	// detached disk.
	Active    map[string]string `json:"active"`
	Snapshots []Snapshot        `json:"snapshots"`         // oldest first
	Current   string            `json:"current,omitempty"` // the snapshot from which the active layers descend
	Pending   *Pending          `json:"pending,omitempty"`
	// Commands are the keys of the latest creations and reverts, by which a host finds their outcome after an outage.
	Commands []string `json:"commands,omitempty"`
	// Discarded are the latest layers that reverts removed. A definition with one of them has missed a revert.
	Discarded []string `json:"discarded,omitempty"`
	// Garbage lists volumes that have left the tree and are still to be removed or released.
	Garbage []Layer `json:"garbage,omitempty"`
}

// Layer is one image.
type Layer struct {
	api.Image
	Volume string         `json:"volume,omitempty"` // "vg/lv"; only a foreign layer can be a file
	ID     model.VolumeID `json:"id,omitzero"`      // zero for a file or a planned layer
	Parent string         `json:"parent,omitempty"` // the backing image
	// Foreign marks a backing image that predates the snapshots, such as a template. It is never changed or removed.
	Foreign bool `json:"foreign,omitempty"`
}

// Snapshot is the state of a guest at one instant. Definition and State are secret.
type Snapshot struct {
	Name        string            `json:"name"`
	Description string            `json:"description,omitempty"`
	Parent      string            `json:"parent,omitempty"`
	Command     string            `json:"command"` // key of the command that created it
	Created     time.Time         `json:"created"`
	Running     bool              `json:"running,omitempty"`
	Quiesced    bool              `json:"quiesced,omitempty"`
	Disks       map[string]string `json:"disks"` // frozen layers by disk target; they override those in Definition
	Definition  string            `json:"definition"`
	State       gueststate.Bundle `json:"state,omitempty"`
	// Damage is the reason why the layers no longer have the content of the snapshot, if so.
	Damage string `json:"damage,omitempty"`
}

// Operation is a change to a Tree that takes several steps.
type Operation string

// Operations.
const (
	Create Operation = "create"
	Revert Operation = "revert"
	Delete Operation = "delete"
)

// Pending is the intent of an unfinished operation. It contains all that another host needs to finish or undo it.
type Pending struct {
	Op       Operation `json:"op"`
	Command  string    `json:"command"`
	Host     string    `json:"host"`
	Snapshot string    `json:"snapshot"`
	// New is the snapshot that Create adds. For Revert, it contains the definition and state to install; without it,
	// those of the snapshot apply.
	New *Snapshot `json:"new,omitempty"`
	// Overlays are the layers that Create and Revert make active, by disk target.
	Overlays map[string]Layer `json:"overlays,omitempty"`
	// Retired are the active layers that Create freezes or Revert discards.
	Retired []string `json:"retired,omitempty"`
	// Dropped are the volumes outside the tree that Revert takes from the guest, by disk target.
	Dropped map[string]Layer `json:"dropped,omitempty"`
	// Ready is set once the overlays are complete, unless the operation is being undone.
	Ready bool `json:"ready,omitempty"`
	// Thaw is set while the file systems of the guest may be frozen.
	Thaw bool `json:"thaw,omitempty"`
	// Merge is the progress of Delete.
	Merge json.RawMessage `json:"merge,omitempty"`
}

// New returns the tree of a guest without snapshots.
func New(guest, uuid string) *Tree {
	return &Tree{Guest: guest, UUID: uuid, Layers: map[string]Layer{}, Active: map[string]string{}}
}

// Find returns a snapshot, or nil.
func (t *Tree) Find(name string) *Snapshot {
	if i := slices.IndexFunc(t.Snapshots, func(s Snapshot) bool { return s.Name == name }); i >= 0 {
		return &t.Snapshots[i]
	}
	return nil
}

// Chain returns a layer and its backing images, top first.
func (t *Tree) Chain(path string) (layers []Layer) {
	for l, ok := t.Layers[path]; ok && len(layers) < len(t.Layers); l, ok = t.Layers[l.Parent] {
		layers = append(layers, l)
	}
	return layers
}

// Children returns the overlays of a layer, sorted by path.
func (t *Tree) Children(path string) (layers []Layer) {
	for _, p := range slices.Sorted(maps.Keys(t.Layers)) {
		if t.Layers[p].Parent == path {
			layers = append(layers, t.Layers[p])
		}
	}
	return layers
}

// Frozen reports whether a layer is the top image of a snapshot.
func (t *Tree) Frozen(path string) bool {
	return slices.ContainsFunc(t.Snapshots, func(s Snapshot) bool { return slices.Contains(slices.Collect(maps.Values(s.Disks)), path) })
}

// Reads reports whether the chain of top includes a layer.
func (t *Tree) Reads(top, path string) bool {
	return slices.ContainsFunc(t.Chain(top), func(l Layer) bool { return l.Path == path })
}

// Images returns the chain of each active layer, top first, by disk target.
func (t *Tree) Images() map[string][]api.Image {
	disks := map[string][]api.Image{}
	for target, top := range t.Active {
		for _, l := range t.Chain(top) {
			disks[target] = append(disks[target], l.Image)
		}
	}
	return disks
}

// Applied returns the tree that results from the pending Create or Revert.
func (t *Tree) Applied() *Tree {
	p, next := t.Pending, *t
	next.Layers, next.Active, next.Current, next.Pending = maps.Clone(t.Layers), map[string]string{}, p.Snapshot, nil
	next.Commands = remember(t.Commands, p.Command)
	for target, l := range p.Overlays {
		next.Layers[l.Path], next.Active[target] = l, l.Path
	}
	if p.Op == Create {
		next.Snapshots = append(slices.Clip(t.Snapshots), *p.New)
		return &next
	}
	for _, path := range p.Retired {
		next.discard(path)
	}
	return &next
}

// discard moves a layer to the garbage. Below an overlay that virsh added, further layers can hold changes since the
// snapshot; they follow.
func (t *Tree) discard(path string) {
	l := t.Layers[path]
	t.Discarded, t.Garbage = remember(t.Discarded, path), append(slices.Clip(t.Garbage), l)
	delete(t.Layers, path)
	if t.Detached(l.Parent) && slices.ContainsFunc(t.Chain(l.Parent), t.inSnapshot) {
		t.discard(l.Parent)
	}
}

// remember appends to a copy of a bounded history.
func remember(history []string, items ...string) []string {
	const kept = 100
	return slices.Concat(history[max(0, len(history)-kept):], items)
}
