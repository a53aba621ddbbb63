package capacity

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/base/model"
)

func TestReserveAndWarning(t *testing.T) {
	for name, tt := range map[string]struct {
		tags            []string
		free, available int64
		warns           bool
	}{
		"nothing can grow": {nil, 10, 10, false},
		"frozen":           {append(model.ThinTags(5000), model.FrozenTags()...), 10, 10, false},
		"growth fits":      {model.ThinTags(120), 30, 10, false},
		"overcommitted":    {model.ThinTags(5000), 201, 151, false},
		"low":              {model.ThinTags(5000), 200, 150, true},
		"in the reserve":   {model.ThinTags(5000), 20, 0, true},
	} {
		g := Group{Policy: Policy{ReservePercent: 5, WarnPercent: 80}, Size: 1000, Free: tt.free}
		g.Add(model.Volume{Size: 100, Tags: tt.tags})
		assert.Equal(t, tt.available, g.Available(), name)
		assert.Equal(t, tt.warns, g.Problem() != nil, name)
		assert.Equal(t, tt.available < tt.free, g.CheckReserve(tt.free) != nil, name)
		assert.NoError(t, g.CheckReserve(tt.available), name)
	}
}

func TestThinSizeScales(t *testing.T) {
	for _, mib := range []struct{ virtual, free, want int64 }{{8 << 20, 1 << 20, 4100}, {100 << 10, 1 << 20, 516}, {100 << 10, 800, 104}, {32, 800, 12}, {1, 800, 4}} {
		assert.Equal(t, mib.want<<20, Group{Extent: 4 << 20, Free: mib.free << 20}.ThinSize(mib.virtual<<20, 256<<10), mib)
	}
}
