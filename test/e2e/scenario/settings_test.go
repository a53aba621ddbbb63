//go:build e2e

package scenario

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/test/e2e/cluster"
)

func TestRegressionSettings(t *testing.T) {
	run(t,
		scenario{"hundred_tags", imageScenario(hundredTags), true},
		scenario{"simultaneous_growth", imageScenario(simultaneousGrowth), true},
	)
}

func (e *env) createStoppedGuest() {
	e.must(e.a, fmt.Sprintf("truncate -s 16M %s/disk.raw && virtlvm guest create %s --image %[1]s/disk.raw --vg vg_san "+
		"--memory 48M --network none", imageDir, imageGuest))
}

// atOnce starts a command several times on both hosts, with $n unique to each, and requires that all succeed.
func (e *env) atOnce(perHost int, command string) {
	var hosts sync.WaitGroup
	for _, h := range []*cluster.Host{e.a, e.b} {
		hosts.Go(func() {
			const loop = `for n in $(seq -f %s-%%g %d); do { out=$(%s 2>&1) || echo "$n: $out"; } & done; wait`
			result, err := h.Run(e.ctx, fmt.Sprintf(loop, h.Name, perHost, command))
			assert.NoError(e, err)
			assert.Empty(e, result.Output(), "failed commands on %s", h.Name)
		})
	}
	hosts.Wait()
}

func hundredTags(e *env) {
	e.createStoppedGuest()
	e.atOnce(50, "virtlvm guest set "+imageGuest+" --tag $n")
	for _, h := range []*cluster.Host{e.a, e.b} {
		definition := e.must(h, "virsh dumpxml --inactive "+imageGuest)
		assert.Equal(e, 100, strings.Count(definition, ":tag>kvm-"), h.Name)
	}
	e.must(e.b, "virtlvm guest start "+imageGuest)
}

func simultaneousGrowth(e *env) {
	e.createStoppedGuest()
	e.atOnce(1, "virtlvm volume resize "+imageGuest+":vda --size +4M")
	assert.Contains(e, e.must(e.b, "virtlvm volume resize "+imageGuest+":vda --size -4M --shrink --yes"), "to 20.00 MiB")
}
