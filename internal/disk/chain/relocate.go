package chain

import (
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/base/model"
)

// Root returns the lowest of the guest's own layers below a layer, which identifies the disk that it belongs to. It
// returns "" for any other image.
func (t *Tree) Root(path string) (root string) {
	for _, l := range t.Chain(path) {
		if !l.Foreign {
			root = l.Path
		}
	}
	return root
}

// Relocate replaces images, given by their paths, with their copies. A foreign layer also remains as long as another
// layer is based on it.
func (t *Tree) Relocate(copies map[string]model.Volume) {
	follow := func(path string) string {
		if v, moved := copies[path]; moved {
			return "/dev/" + v.Name()
		}
		return path
	}
	var quoted []string
	for old, v := range copies {
		quoted = append(quoted, "'"+old+"'", "'"+follow(old)+"'", `"`+old+`"`, `"`+follow(old)+`"`)
		if l, known := t.Layers[old]; known {
			l.Path, l.Volume, l.ID, l.Parent = follow(old), v.Name(), v.ID, follow(l.Parent)
			t.Layers[l.Path] = l
		}
	}
	for range copies {
		maps.DeleteFunc(t.Layers, func(path string, _ Layer) bool {
			return follow(path) != path && !slices.ContainsFunc(slices.Collect(maps.Values(t.Layers)), func(l Layer) bool { return l.Parent == path })
		})
	}
	references := []map[string]string{t.Active}
	for i, s := range t.Snapshots {
		references, t.Snapshots[i].Definition = append(references, s.Disks), strings.NewReplacer(quoted...).Replace(s.Definition)
	}
	for _, disks := range references {
		for target, path := range disks {
			disks[target] = follow(path)
		}
	}
}
