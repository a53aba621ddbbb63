package chain

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

// sketch builds a tree from words LAYER:PARENT. T is a template, and each frozen layer has a snapshot of its name.
func sketch(layers, frozen, active string) *Tree {
	t := New("vm", "uuid")
	for word := range strings.FieldsSeq(layers) {
		path, parent, _ := strings.Cut(word, ":")
		t.Layers[path] = Layer{Image: api.Image{Path: path}, Parent: parent, Foreign: path == "T"}
	}
	for name := range strings.FieldsSeq(frozen) {
		t.Snapshots = append(t.Snapshots, Snapshot{Name: name, Disks: map[string]string{"vda": name}})
	}
	t.Active["vda"] = active
	return t
}

func TestDeletion(t *testing.T) {
	for name, c := range map[string]struct{ layers, frozen, active, delete, steps, independent string }{
		"only snapshot":        {"a b:a", "a", "b", "a", "b>a", "a"},
		"above a template":     {"T a:T b:a", "a", "b", "a", "b>a", "a"},
		"older":                {"a b:a c:b", "a b", "c", "a", "b>a", ""},
		"newer":                {"a b:a c:b", "a b", "c", "b", "c>b", ""},
		"fork":                 {"a b:a c:a", "a b", "c", "a", "", ""},
		"end of a branch":      {"a b:a c:a", "a b", "c", "b", "b>", ""},
		"last of a fork":       {"a b:a c:a", "b", "c", "b", "b> c>a", "a"},
		"whole branch":         {"T a:T b:a c", "b", "c", "b", "b> a>", "c"},
		"detached disk":        {"a b:a c", "a", "c", "a", "b>a", "a c"},
		"fork with detached":   {"a b:a c:a", "a", "c", "a", "", ""},
		"committed with virsh": {"a", "a", "a", "a", "", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			tree := sketch(c.layers, c.frozen, c.active)
			plan := tree.Deletion(c.delete)
			assert.Equal(t, sketch(c.layers, c.frozen, c.active), tree, "planning changes nothing")
			var steps, independent []string
			for i, s := range plan {
				assert.Equal(t, plan[i:], tree.Deletion(c.delete), "an interrupted deletion resumes")
				steps = append(steps, s.Top.Path+">"+s.Base.Path)
				tree.Apply(c.delete, s)
			}
			tree.Forget(c.delete)
			for _, path := range slices.Sorted(maps.Keys(tree.Layers)) {
				if path != "T" && tree.Clone().Disown(path) {
					independent = append(independent, path)
				}
			}
			assert.Equal(t, c.steps, strings.Join(steps, " "))
			assert.Equal(t, c.independent, strings.Join(independent, " "))
			assert.Len(t, tree.Garbage, len(plan))
			assert.Contains(t, tree.Layers, tree.Active["vda"])
		})
	}
}

func TestForget(t *testing.T) {
	tree := &Tree{Current: "b", Snapshots: []Snapshot{{Name: "a"}, {Name: "b", Parent: "a"}, {Name: "c", Parent: "b"}}}
	tree.Forget("b")
	assert.Equal(t, &Tree{Current: "a", Snapshots: []Snapshot{{Name: "a"}, {Name: "c", Parent: "a"}}}, tree)
}
