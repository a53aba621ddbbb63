package chain

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func observed(paths string) (layers []Layer) {
	for path := range strings.FieldsSeq(paths) {
		layers = append(layers, Layer{Image: api.Image{Path: path}, Volume: "vg/" + path})
	}
	return layers
}

func TestObserveChangesByVirsh(t *testing.T) {
	for name, c := range map[string]struct{ chain, damaged, changes string }{
		"unchanged":           {"c b a template", "", "c"},
		"snapshot":            {"d c b a template", "", "d"},
		"active commit":       {"b a template", "b", ""},
		"commit to the base":  {"a template", "ab", ""},
		"intermediate commit": {"c a template", "a", "c"},
		"full pull":           {"c", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			tree := New("vm1", "")
			tree.Observe("vda", observed("a template"))
			tree.Observe("vda", observed("c b a template"))
			for _, layer := range []string{"a", "b"} {
				tree.Snapshots = append(tree.Snapshots, Snapshot{Name: layer, Disks: map[string]string{"vda": layer}})
			}
			tree.Observe("vda", observed(c.chain))
			for _, s := range tree.Snapshots {
				assert.Equal(t, strings.Contains(c.damaged, s.Name), s.Damage != "", s.Name)
			}
			assert.Equal(t, c.changes, strings.Join(tree.Changes(), " "))
			for path, l := range tree.Layers {
				assert.Equal(t, path == "template", l.Foreign, path)
			}
		})
	}
}

func TestRevertDiscardsLayersBelowVirshOverlay(t *testing.T) {
	tree := New("vm1", "")
	tree.Observe("vda", observed("a template"))
	tree.Snapshots = []Snapshot{{Name: "s", Disks: map[string]string{"vda": "a"}}}
	tree.Observe("vda", observed("d c b a template"))
	overlay := tree.Layers["a"].Overlay("kvm-a-1")
	tree.Pending = &Pending{Op: Revert, Snapshot: "s", Retired: tree.Changes(), Overlays: map[string]Layer{"vda": overlay}}

	next := tree.Applied()
	assert.Equal(t, []string{"d", "c", "b"}, next.Discarded)
	assert.Len(t, next.Garbage, 3)
	assert.Equal(t, []Layer{overlay}, next.Children("a"))
	assert.Len(t, tree.Layers, 5)
}

func TestCheckText(t *testing.T) {
	assert.NoError(t, CheckText("März <1>/'x'", "two\nlines"))
	assert.Error(t, CheckText("a", strings.Repeat("x", maxDescription+1)))
	for _, name := range []string{"", "-a", "a ", "a\x1b", "\xff", strings.Repeat("x", maxName+1)} {
		assert.Error(t, CheckText(name, ""), "%q", name)
	}
}

func TestOverlayNamesDoNotGrow(t *testing.T) {
	first := observed("disk")[0].Overlay("kvm-a-1")
	second := first.Overlay("kvm-a-2")
	assert.NotEqual(t, first.Volume, second.Volume)
	assert.Regexp(t, `^vg/disk-layer-\w{8}$`, second.Volume)
}
