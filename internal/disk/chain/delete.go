package chain

import (
	"maps"
	"slices"
)

// Step is one change to the layers during the deletion of a snapshot. Top leaves the tree: it is committed into Base,
// or discarded if Base is zero.
type Step struct {
	Top  Layer `json:"top"`
	Base Layer `json:"base,omitzero"`
}

// Commits reports whether the step copies data.
func (s Step) Commits() bool { return s.Base.Path != "" }

// Clone returns a copy to which steps can be applied independently.
func (t *Tree) Clone() *Tree {
	c := *t
	c.Layers, c.Active, c.Snapshots, c.Garbage = maps.Clone(t.Layers), maps.Clone(t.Active), slices.Clone(t.Snapshots), slices.Clone(t.Garbage)
	for i, s := range c.Snapshots {
		c.Snapshots[i].Disks = maps.Clone(s.Disks)
	}
	return &c
}

// Deletion returns the remaining steps that delete a snapshot. Those that free space come first. A layer with several
// overlays stays, and a later deletion merges it once a single overlay is left.
func (t *Tree) Deletion(name string) (steps []Step) {
	for rest := t.Clone(); ; {
		step, ok := rest.nextStep(name)
		if !ok {
			return steps
		}
		steps = append(steps, step)
		rest.Apply(name, step)
	}
}

func (t *Tree) nextStep(name string) (commit Step, ok bool) {
	others := t.Clone()
	others.Forget(name)
	for _, path := range slices.Sorted(maps.Keys(t.Layers)) {
		if t.Layers[path].Foreign || others.Frozen(path) || slices.Contains(slices.Collect(maps.Values(t.Active)), path) {
			continue
		}
		switch children := t.Children(path); {
		case len(children) == 0 && t.Frozen(path): // any other leaf is a detached disk
			return Step{Top: t.Layers[path]}, true
		case len(children) == 1 && !children[0].Foreign && !ok:
			commit, ok = Step{Top: children[0], Base: t.Layers[path]}, true
		}
	}
	return commit, ok
}

// Apply records that a step of the deletion of a snapshot is complete. Whatever referred to the top layer now refers to
// its parent. For a discarded layer that is only the snapshot itself, whose deletion thus continues with the parent.
func (t *Tree) Apply(name string, step Step) {
	top := t.Layers[step.Top.Path]
	if s := t.Find(name); s != nil {
		maps.DeleteFunc(s.Disks, func(_, path string) bool { return path == step.Base.Path || path == top.Path && top.Parent == "" })
	}
	redirect := func(disks map[string]string) {
		for target, path := range disks {
			if path == top.Path {
				disks[target] = top.Parent
			}
		}
	}
	redirect(t.Active)
	for _, s := range t.Snapshots {
		redirect(s.Disks)
	}
	for _, child := range t.Children(top.Path) {
		child.Parent = top.Parent
		t.Layers[child.Path] = child
	}
	delete(t.Layers, top.Path)
	t.Garbage = append(t.Garbage, top)
}

// Forget removes a snapshot and leaves its layers. Its parent adopts its descendants.
func (t *Tree) Forget(name string) {
	gone := t.Find(name)
	if gone == nil {
		return
	}
	for i, s := range t.Snapshots {
		if s.Parent == name {
			t.Snapshots[i].Parent = gone.Parent
		}
	}
	if t.Current == name {
		t.Current = gone.Parent
	}
	t.Snapshots = slices.DeleteFunc(t.Snapshots, func(s Snapshot) bool { return s.Name == name })
}

// Writable reports whether a layer is the top image of an attached or detached disk.
func (t *Tree) Writable(path string) bool {
	return slices.Contains(slices.Collect(maps.Values(t.Active)), path) || !t.Frozen(path) && len(t.Children(path)) == 0
}

// Detached reports whether a layer is the top image of a disk that the guest no longer has.
func (t *Tree) Detached(path string) bool {
	return !t.Layers[path].Foreign && t.Writable(path) && !slices.Contains(slices.Collect(maps.Values(t.Active)), path)
}

// inSnapshot reports whether a snapshot reads one of the guest's layers. The layer's own snapshot may be deleted.
func (t *Tree) inSnapshot(l Layer) bool {
	return !l.Foreign && slices.ContainsFunc(slices.Collect(maps.Keys(t.Layers)), func(top string) bool { return t.Frozen(top) && t.Reads(top, l.Path) })
}

// InSnapshots reports whether a snapshot reads a layer, or one of the guest's layers below it.
func (t *Tree) InSnapshots(path string) bool { return slices.ContainsFunc(t.Chain(path), t.inSnapshot) }
