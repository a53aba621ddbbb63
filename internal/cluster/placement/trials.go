package placement

import (
	"context"

	"virtlvm/internal/libvirt/platform"
)

// trials tries what no comparison can tell, once for equal guests.
type trials struct {
	Hypervisor
	unready func(context.Context, string) error // see Local
	results map[platform.Virtual]error
}

func (t *trials) start(ctx context.Context, hardware platform.Virtual) error {
	if _, tried := t.results[hardware]; !tried {
		t.results[hardware] = t.TryStart(ctx, hardware)
	}
	return t.results[hardware]
}

// complete adds the results for a guest to a verdict without problems.
func (t *trials) complete(ctx context.Context, f *Fit, g Guest, definition []byte) {
	if len(f.Problems) > 0 || !g.Prove {
		return
	}
	if err := t.prove(ctx, f.UUID, definition); err != nil {
		f.Problems = []string{err.Error()}
	}
}

func (t *trials) prove(ctx context.Context, uuid string, definition []byte) error {
	if err := t.start(ctx, platform.NeedsOf(definition).Bare()); err != nil || t.unready == nil {
		return err
	}
	return t.unready(ctx, uuid)
}
