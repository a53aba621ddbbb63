package chain

import (
	"maps"
	"slices"
)

// ForgetRemoved drops the garbage and the layers whose volumes no longer exist, unless a snapshot or another layer reads them.
// A prune or a deletion removes such a volume without writing the record, as it does the top layer that a restore has replaced.
func (t *Tree) ForgetRemoved(isRemoved func(Layer) (bool, error)) error {
	if t.Pending != nil { // it has planned layers, and refers to others
		return nil
	}

	var garbage []Layer
	for _, l := range t.Garbage {
		removed, err := isRemoved(l)
		if err != nil {
			return err
		}
		if !removed {
			garbage = append(garbage, l)
		}
	}
	t.Garbage = garbage

	for _, leaf := range slices.Sorted(maps.Keys(t.Layers)) {
		if err := t.forgetFrom(leaf, isRemoved); err != nil {
			return err
		}
	}
	return nil
}

// forgetFrom drops a layer and those below it, as far as they are removed and nothing reads them.
func (t *Tree) forgetFrom(top string, isRemoved func(Layer) (bool, error)) error {
	for _, l := range t.Chain(top) {
		if l.Volume == "" || t.Frozen(l.Path) || len(t.Children(l.Path)) > 0 {
			return nil
		}
		removed, err := isRemoved(l)
		if err != nil || !removed {
			return err
		}
		delete(t.Layers, l.Path)
		maps.DeleteFunc(t.Active, func(_, path string) bool { return path == l.Path })
	}
	return nil
}
