package running

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEachCallSeesAPassThatBeganAfterIt(t *testing.T) {
	o := New(t.TempDir(), t.TempDir())
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			before := o.passes.begun.Load()
			s, err := o.Observe()
			assert.NoError(t, err)
			assert.Greater(t, o.passes.begun.Load(), before)
			assert.Empty(t, s.ByUUID)
			s.ByUUID["own"] = Guest{} // no other caller may see this
		})
	}
	all.Wait()
}
