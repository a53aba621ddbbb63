package chain

import (
	"fmt"
	"maps"
	"slices"
)

// Observe records the actual chain of a disk, top first, which virsh may have changed. New layers below the lowest
// one that belongs to the guest are foreign. It marks the snapshots whose layers may have been written as damaged.
func (t *Tree) Observe(target string, layers []Layer) {
	lowest := 0
	for i, l := range layers {
		if known, ok := t.Layers[l.Path]; ok && !known.Foreign {
			lowest = i
		}
	}
	t.Written(layers[0].Path)
	for i, l := range layers {
		if i+1 < len(layers) {
			l.Parent = layers[i+1].Path
		}
		// A shortened chain is the result of a commit or of a pull, which cannot be distinguished.
		if known, ok := t.Layers[l.Path]; ok && known.Parent != l.Parent && !t.Layers[l.Parent].Foreign {
			t.damage(l.Parent, known.Parent)
		}
		l.Foreign = i > lowest || l.Volume == ""
		t.Layers[l.Path] = l
	}
	t.Active[target] = layers[0].Path
}

// Written marks the snapshots that read a layer as damaged.
func (t *Tree) Written(path string) { t.damage(path, "") }

// Thaw records that a layer is the top image of a disk again. No snapshot refers to it any more, so a deletion does not
// discard it.
func (t *Tree) Thaw(path string) {
	t.Written(path)
	for _, s := range t.Snapshots {
		maps.DeleteFunc(s.Disks, func(_, top string) bool { return top == path })
	}
}

// Isolate separates the detached disks from a layer that was written below them, so that a deletion does not commit
// them into it.
func (t *Tree) Isolate(path string) {
	for _, child := range t.Children(path) {
		if slices.ContainsFunc(slices.Collect(maps.Keys(t.Layers)), func(top string) bool { return t.Detached(top) && t.Reads(top, child.Path) }) {
			child.Parent = ""
			t.Layers[child.Path] = child
		}
	}
}

// damage marks the snapshots that read a written layer, unless they also read the layer that was committed into it.
func (t *Tree) damage(written, committed string) {
	for i, s := range t.Snapshots {
		for _, top := range s.Disks {
			if t.Reads(top, written) && !t.Reads(top, committed) {
				t.Snapshots[i].Damage = fmt.Sprintf("%s was modified outside virtlvm, for example by 'virsh blockcommit'", written)
			}
		}
	}
}

// Changes returns the active layers that contain only changes since a snapshot. A revert discards these, and keeps
// disks that are in no snapshot.
func (t *Tree) Changes() (paths []string) {
	for _, top := range t.Active {
		if !t.Frozen(top) && len(t.Children(top)) == 0 && slices.ContainsFunc(t.Chain(top), t.inSnapshot) {
			paths = append(paths, top)
		}
	}
	slices.Sort(paths)
	return paths
}

// Disown removes an active layer from the tree if it is unrelated to all other layers, and reports whether it did.
func (t *Tree) Disown(path string) bool {
	if parent, ok := t.Layers[t.Layers[path].Parent]; ok && !parent.Foreign || t.Frozen(path) || len(t.Children(path)) > 0 {
		return false
	}
	delete(t.Layers, path)
	maps.DeleteFunc(t.Active, func(_, top string) bool { return top == path })
	return true
}
