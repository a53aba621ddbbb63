//go:build e2e

package scenario

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/base/model"
	"virtlvm/test/e2e/cluster"
	"virtlvm/test/shapes"
)

// TestShapes runs every command that takes a guest on every shape, running and stopped. SHAPES selects cells by a
// regular expression for "SHAPE,STORY,STATE".
func TestShapes(t *testing.T) {
	defer withoutSecond(t)
	stories := allStories(&env{T: t})
	for i, shape := range shapes.All() {
		if cells := matrixCells(shape, stories); len(cells) > 0 {
			run(t, scenario{shape.Name, func(e *env) { runCells(e, cells, fmt.Sprintf("shape%02d", i)) }, true})
		}
	}
}

// matrixWorkers is the number of guests under test at a time. A command waits for much of its duration.
const matrixWorkers = 4

// cell is a story on a new guest of a shape.
type cell struct {
	shape   shapes.Shape
	story   story
	running bool
}

func (c cell) String() string {
	if c.running {
		return c.shape.Name + "," + c.story.name + ",running"
	}
	return c.shape.Name + "," + c.story.name + ",stopped"
}

func matrixCells(shape shapes.Shape, stories []story) (cells []cell) {
	selected := regexp.MustCompile(os.Getenv("SHAPES"))
	for _, story := range stories {
		for _, running := range []bool{true, false} {
			if c := (cell{shape, story, running}); selected.MatchString(c.String()) {
				cells = append(cells, c)
			}
		}
	}
	return cells
}

// runCells names its guests with a prefix.
func runCells(e *env, cells []cell, prefix string) {
	require.True(e, e.c.Profile.Container, "this suite needs PROFILE=container")
	e.second()
	e.prepareShapes()
	before := e.volumeNames()
	var workers sync.WaitGroup
	slots := make(chan struct{}, matrixWorkers)
	for i, c := range cells {
		slots <- struct{}{}
		workers.Go(func() {
			defer func() { <-slots }()
			e.Run(c.String(), func(t *testing.T) {
				own := *e
				own.T = t
				own.runCell(c, fmt.Sprintf("%s%02d", prefix, i))
			})
		})
	}
	workers.Wait()
	assert.Subset(e, append(before, clusterRecord), e.volumeNames(), "volumes remain that belong to no guest")
}

// clusterRecord stays once a policy or a placement setting has been stored.
const clusterRecord = cluster.VG + "/virtlvm-record-" + model.ClusterRecord

func (e *env) volumeNames() []string {
	volumes, err := e.c.Contents(e.ctx, e.a)
	require.NoError(e, err)
	return slices.Sorted(maps.Keys(volumes))
}

// poolDir holds the volumes of shapes.Pool.
const poolDir = cluster.SharedDir + "/pool"

// prepareShapes gives the hosts what the shapes' definitions refer to.
func (e *env) prepareShapes() {
	for _, h := range e.hosts {
		e.must(h, fmt.Sprintf(`set -e
[ -e /sys/class/net/%[1]s ] || ip link add %[1]s up type bridge
mkdir -p %[3]s
virsh -q pool-info %[2]s >/dev/null 2>&1 || virsh -q 'pool-define-as %[2]s dir --target %[3]s; pool-autostart %[2]s; pool-start %[2]s'
echo "<secret private='yes'><uuid>%[4]s</uuid></secret>" | virsh -q secret-define /dev/stdin
printf %[5]s | virsh -q secret-set-value %[4]s --plain --file /dev/stdin`, shapes.Bridge, shapes.Pool, poolDir, shapes.Secret, shapes.Passphrase))
	}
}
