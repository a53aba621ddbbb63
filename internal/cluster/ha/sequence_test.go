package ha

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/cluster/placement"
)

// longAfterJoin returns a function that runs the supervisor of b, which cannot run the guest "picky". a fails now.
func (c *cluster) longAfterJoin() func(time.Duration) {
	s, run := c.supervisor()
	s.Evaluate = func(ctx context.Context, guests ...placement.Guest) []placement.Fit {
		all := fits(ctx, guests...)
		for i, g := range guests {
			if g.Name == "picky" {
				all[i].Problems = []string{"it lacks a bridge"}
			}
		}
		return all
	}
	for _, e := range c.entries {
		e.Guest.Run.Wanted = false
	}
	run(joinWindow + time.Minute)
	for _, e := range c.entries {
		e.Guest.Run.Wanted = true
	}
	return run
}

func TestUnsuitableGuestDelaysOthersBriefly(t *testing.T) {
	c := &cluster{}
	c.add("picky", 9)
	c.add("low", 0, "b")
	run := c.longAfterJoin()
	run(briefPatience - 5*time.Second)
	assert.Empty(t, c.started, "another host may still take the higher priority")
	run(15 * time.Second)
	assert.Equal(t, []string{"low"}, c.started)
}

func TestBriefPatienceBeginsWithTheTurnOfAPriority(t *testing.T) {
	c := &cluster{}
	c.add("slow", 9, "c")
	c.add("picky", 5)
	c.add("low", 0, "b")
	run := c.longAfterJoin()
	slow := &c.guest("slow").Run
	slow.Host.Name = "c"
	slow.Host.ID = 3
	slow.Starting = true
	run(2 * time.Minute)

	slow.Wanted = false
	slow.Open = false
	slow.Starting = false
	run(briefPatience - 5*time.Second)
	assert.Empty(t, c.started, "the other hosts have only now had their turns at picky")
	run(15 * time.Second)
	assert.Equal(t, []string{"low"}, c.started)
}
